"""The namespace of a Kubernetes replica. Its Nomad job runs the programs, and has no Consul token.

So this relays the robot's orders and the job's report, through files.
"""

from __future__ import annotations

import json
import time
from contextlib import suppress
from ipaddress import IPv4Network

from sidecars.netns.namespace import NIC
from sidecars.netns.program import Program
from sidecars.netns.records import Assignment, Json
from sidecars.runtime.files import write_if_changed

ORDERS, REPORT = "orders.json", "report.json"
STALE_SECONDS = 45.0


class Kubernetes(Program):
    """A control plane's replica."""

    def apply(self, wanted: Assignment) -> None:
        config = wanted.group.config
        # Each worker answers ARP for its own pods.
        self.namespace.run("ip", "route", "replace", str(IPv4Network(config["pods"])), "dev", NIC)
        write_if_changed(self.namespace.directory / ORDERS, json.dumps(config), 0o600)

    def check(self) -> dict[str, bool]:
        return {}

    def report(self) -> Json:
        with suppress(OSError, ValueError):
            file = self.namespace.directory / REPORT
            if time.time() - file.stat().st_mtime < STALE_SECONDS:
                return dict(json.loads(file.read_text()))
        return {}
