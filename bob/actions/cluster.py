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
from bob.members import requests as nodes
from bob.monitoring import documents
from bob.operations import orders
from bob.operations.record import ConsulStore
from bob.services import requests as services
from bob.storage import listing, record
from bob.storage.requests import replace_disk
from bob.updates import requests as updates
from bob.updates.sensing import pending


class Maintain(Action):
    label = "Drain for maintenance"

    node: Key
    deadline: Text = Field("10m", title="Drain deadline")
    leave_vms: bool = Field(False, title="Leave the VMs on the host")

    def plan(self, scene: Scene) -> Plan:
        request = nodes.maintain(self.node, parse_seconds(self.deadline), leave_vms=self.leave_vms)
        options = self.model_dump(exclude={"node"}, exclude_defaults=True)
        line = command("maintain", self.node, **options)
        return Plan(f"Drain {self.node}", line, request)


class EndMaintenance(Action):
    label = "Return to service"

    node: Key

    def plan(self, scene: Scene) -> Plan:
        line = command("maintain", self.node, off=True)
        return Plan(f"Return {self.node} to service", line, nodes.end_maintenance(self.node))


class CheckUpdates(Action):
    label = "Check for updates"

    node: Key | None = Field(None, description="Default: all.")

    def hosts(self, scene: Scene) -> list[str]:
        """Return the selected host, or all hosts."""
        return [self.node] if self.node else [each.name for each in scene.view().cluster.nodes]

    def plan(self, scene: Scene) -> Plan:
        line = command("update", self.node or "", check=True)
        request = updates.check_updates(scene.view().cluster.name, self.hosts(scene))
        return Plan(self.label, line, request)


class Update(CheckUpdates):
    label = "Install updates"

    def plan(self, scene: Scene) -> Plan:
        hosts, known = self.hosts(scene), pending(scene.consul)
        if obstacles := updates.obstacles(hosts, known):
            raise UsageError(obstacles[0], cure="Check for updates first.")
        warning = " ".join(f"{each}." for each in updates.warnings(hosts, known))
        title, line = f"Update {self.node or 'all hosts'}", command("update", self.node or "")
        return Plan(title, line, updates.update(scene.view().cluster.name, hosts), warning=warning)


class Balance(Action):
    label = "Balance the VMs"

    load: bool = Field(False, title="By measured CPU load, not by allocation")

    def plan(self, scene: Scene) -> Plan:
        request = updates.balance(scene.view().cluster.name, by_load=self.load)
        return Plan(self.label, command("balance", load=self.load), request)


class ReplaceDisk(Action):
    label, destructive = "Replace the disk", True

    node: Key
    osd: Key = Field(description="Like osd.3.")
    by: Text = Field("", title="New disk", examples=["an empty one of similar size"])

    def plan(self, scene: Scene) -> Plan:
        storage, disk = record.of_view(scene.view()) or record.Storage(), f"{self.node}:{self.osd}"
        for row in listing.rows_of(self.node, None, storage, {}):
            if row["osd"] == self.osd:
                request = replace_disk(disk, storage, row, self.by)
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
    up_to: int | None = Field(None, title="Up to, while requests queue", ge=1, le=10_000)

    def plan(self, scene: Scene) -> Plan:
        request = services.scale(self.service, self.count, self.up_to)
        line = command("scale", self.service, str(self.count), up_to=self.up_to)
        return Plan(f"Scale {self.service} to {self.count}", line, request)


class RestartService(Action):
    label = "Restart"

    service: Key

    def plan(self, scene: Scene) -> Plan:
        line = command("service", "restart", self.service)
        return Plan(f"Restart {self.service}", line, services.restart(self.service))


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
