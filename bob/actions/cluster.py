"""Actions on hosts, services, disks, alerts and operations."""

from __future__ import annotations

import time
from functools import partial
from typing import Annotated, Literal

from pydantic import Field

from bob.actions.model import Action, Key, Plan, Scene, Text, command
from bob.actions.users import NotFound
from bob.alerts import overview
from bob.durations import parse_seconds
from bob.errors import UsageError
from bob.keys import ALERT_SILENCES_KEY
from bob.monitoring import documents
from bob.operations import orders
from bob.operations.record import ConsulStore, Request
from bob.storage import listing, record
from bob.updates.sensing import pending


class Maintain(Action):
    label = "Drain for maintenance"

    node: Key
    deadline: Text = Field("10m", title="Drain deadline")
    leave_vms: bool = Field(False, title="Leave the VMs on the host")

    def plan(self, scene: Scene) -> Plan:
        params = {"deadline": parse_seconds(self.deadline), "leave_vms": self.leave_vms}
        options = self.model_dump(exclude={"node"}, exclude_defaults=True)
        line = command("maintain", self.node, **options)
        return Plan(f"Drain {self.node}", line, Request("maintain", self.node, params))


class EndMaintenance(Action):
    label = "Return to service"

    node: Key

    def plan(self, scene: Scene) -> Plan:
        line, request = (
            command("maintain", self.node, off=True),
            Request("maintain", self.node, {"off": True}),
        )
        return Plan(f"Return {self.node} to service", line, request)


class CheckUpdates(Action):
    label = "Check for updates"

    node: Key | None = Field(None, description="Default: all.")

    def request(self, kind: str, scene: Scene) -> Request:
        """Build a request for the selected host, or for all hosts."""
        cluster = scene.view().cluster
        hosts = [self.node] if self.node else [each.name for each in cluster.nodes]
        return Request(kind, cluster.name, {"hosts": hosts})

    def plan(self, scene: Scene) -> Plan:
        line = command("update", self.node or "", check=True)
        return Plan(self.label, line, self.request("check-updates", scene))


class Update(CheckUpdates):
    label = "Install updates"

    def plan(self, scene: Scene) -> Plan:
        request, known = self.request("update", scene), pending(scene.consul)
        warnings = []
        for host in request.params["hosts"]:
            if host not in known or known[host].error:
                raise UsageError(
                    f"the updates of {host} are unknown", cure="Check for updates first."
                )
            if known[host].due and known[host].stuck:
                warnings.append(
                    f"{host} is not rebooted while it runs {', '.join(known[host].stuck)}."
                )
        title, line = f"Update {self.node or 'all hosts'}", command("update", self.node or "")
        return Plan(title, line, request, warning=" ".join(warnings))


class Balance(Action):
    label = "Balance the VMs"

    def plan(self, scene: Scene) -> Plan:
        return Plan(self.label, command("balance"), Request("balance", scene.view().cluster.name))


class ReplaceDisk(Action):
    label, destructive = "Replace the disk", True

    node: Key
    osd: Key = Field(description="Like osd.3.")
    by: Text = Field("", title="New disk", examples=["an empty one of similar size"])

    def plan(self, scene: Scene) -> Plan:
        storage, disk = record.of_view(scene.view()) or record.Storage(), f"{self.node}:{self.osd}"
        for row in listing.rows_of(self.node, None, storage, {}):
            if row["osd"] == self.osd:
                request = Request("replace-disk", disk, listing.replacement(storage, row, self.by))
                return Plan(
                    f"Replace {disk}", command("disk", "replace", disk, by=self.by), request
                )
        raise NotFound(f"Ceph uses no disk {disk}")


class Scale(Action):
    label = "Scale"

    service: Key
    count: Annotated[int, Field(ge=0, le=10_000)] | Literal["auto"] = Field(
        title="Instances, or auto"
    )

    def plan(self, scene: Scene) -> Plan:
        request = Request("scale", self.service, {"count": self.count})
        line = command("scale", self.service, str(self.count))
        return Plan(f"Scale {self.service} to {self.count}", line, request)


class RestartService(Action):
    label = "Restart"

    service: Key

    def plan(self, scene: Scene) -> Plan:
        line = command("service", "restart", self.service)
        return Plan(f"Restart {self.service}", line, Request("restart", self.service))


class Silence(Action):
    label = "Silence"

    pattern: Text = Field(title="Alert, node or pattern", min_length=1)
    duration: Text = Field("2h", title="For")

    def plan(self, scene: Scene) -> Plan:
        seconds = parse_seconds(self.duration, "--for", "365d")
        line = command("alert", "silence", self.pattern, for_=self.duration)
        add = partial(overview.silence, scene.consul, self.pattern, time.time(), seconds)
        return Plan(f"Silence {self.pattern}", line, first=add)


class EndSilence(Action):
    label = "End the silence"

    pattern: Text

    def plan(self, scene: Scene) -> Plan:
        line = command("alert", "silence", self.pattern, off=True)
        end = partial(documents.remove, scene.consul, ALERT_SILENCES_KEY, "silence", self.pattern)
        return Plan(f"End the silence of {self.pattern}", line, first=end)


class ControlOperation(Action):
    label = "Confirm"

    operation: Key
    order: orders.Order

    def plan(self, scene: Scene) -> Plan:
        store = ConsulStore(scene.consul)
        found = orders.find(store.unfinished(), self.operation)
        orders.ordered(found, self.order)
        return Plan(
            f"{self.order.title()} {found.kind} {found.target}",
            command("op", self.order, found.id),
            first=partial(orders.give, store, found.id, self.order),
        )
