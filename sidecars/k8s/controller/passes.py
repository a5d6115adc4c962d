"""One pass of a control loop. Passes keep no state, so any replica can continue."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

from sidecars.k8s.balancers import Send
from sidecars.k8s.controller.clients import Failed, Kube
from sidecars.k8s.records import Orders
from sidecars.netns.records import Json, digest

CORE, STORAGE = "/api/v1", "/apis/storage.k8s.io/v1"
NODES, PODS, SERVICES = f"{CORE}/nodes", f"{CORE}/pods", f"{CORE}/services"
CLAIMS, VOLUMES = f"{CORE}/persistentvolumeclaims", f"{CORE}/persistentvolumes"
ATTACHMENTS, CLASSES = f"{STORAGE}/volumeattachments", f"{STORAGE}/storageclasses"
REQUESTS = "/apis/certificates.k8s.io/v1/certificatesigningrequests"


def timestamp(later: float = 0.0) -> str:
    """Return the time in Kubernetes' format."""
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + later))


def is_deleted(item: Json) -> bool:
    """Return whether an object only waits for its finalizers."""
    return "deletionTimestamp" in item["metadata"]


@dataclass
class Pass:
    """A pass sets `again` while it waits for something, and adds to the robot's `report`."""

    kube: Kube
    send: Send
    orders: Orders
    again: bool = False
    report: Json = field(default_factory=dict)
    faults: list[str] = field(default_factory=list)

    @contextmanager
    def on(self, kind: str, item: Json) -> Iterator[None]:
        """Turn a failure into an event of its object, so that it blocks no other."""
        try:
            yield
        except Failed as error:
            if "the object has been modified" in str(error):
                self.again = True
                return
            own = item["metadata"]
            self.faults.append(f"{kind} {own['name'][:63]}: {error}")
            about = {key: own[key] for key in ("name", "namespace", "uid") if key in own}
            event = {
                "metadata": {"name": f"bob.{digest([own['uid'], str(error)])}"},
                "involvedObject": about | {"kind": kind},
                "type": "Warning",
                "reason": "Failed",
                "message": str(error),
                "source": {"component": "bob"},
                **dict.fromkeys(("firstTimestamp", "lastTimestamp"), timestamp()),
            }
            with suppress(Failed):
                self.kube.ask(
                    "POST", f"{CORE}/namespaces/{own.get('namespace', 'default')}/events", event
                )
