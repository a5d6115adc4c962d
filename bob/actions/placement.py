"""Actions on host groups, and on the start order of VMs."""

from __future__ import annotations

from functools import partial
from typing import Any

from pydantic import Field

from bob.actions.model import Action, Key, Plan, Scene, Text, command
from bob.actions.vms import OnVm, handle
from bob.approvals.rules import RequestKind
from bob.clients.openstack import COMPUTE
from bob.cloud import host_groups
from bob.cloud.host_groups import HostGroup
from bob.durations import parse_seconds
from bob.errors import UsageError
from bob.operations.record import Request
from bob.power import start_order
from bob.power.start_order import Position, StartOrder
from bob.state.cluster_records import ClusterRecords
from bob.vms import values


class SetHostGroup(Action):
    label = "Set a host group"

    name: Text = Field(title="Name", examples=["licensed"])
    hosts: str = Field(title="Hosts", max_length=32768, examples=["n1, n2"])
    projects: str = Field("", title="Projects that run only there", max_length=32768)

    def plan(self, scene: Scene) -> Plan:
        host_groups.trait(self.name)
        if not (hosts := sorted({*self.hosts.replace(",", " ").split()})):
            raise UsageError("a group needs a host", cure="To delete it: bob host-group rm NAME")
        names = values.split(self.projects.splitlines())
        projects = sorted({scene.project(each).id for each in names})
        aggregates = scene.api().listed(COMPUTE, "/os-aggregates", "aggregates")
        for each in aggregates:
            foreign = host_groups.MARK not in each["metadata"] and (
                each["hosts"] or each["metadata"]
            )
            if each["name"].lower() == self.name and foreign:
                raise UsageError(f"Nova has an aggregate {self.name}", cure="Choose another name.")
        others = [each for each in host_groups.of_aggregates(aggregates) if each.name != self.name]
        after, outside = [*others, HostGroup(self.name, tuple(hosts), tuple(projects))], 0
        before = host_groups.of_aggregates(aggregates)
        for vm in scene.vms().ordered:
            old, new = (host_groups.allowed(e, vm.project, vm.host_group) for e in (before, after))
            if new is not None and new != old:
                if not new:
                    cure = f"Unbind it first: bob vm bind {vm.id} {host_groups.ANY}"
                    raise UsageError(f"no host would be left for the VM {vm.name}", cure=cure)
                outside += vm.host not in new
        warnings = {
            f"{outside} VMs stay on other hosts until you run bob balance.": outside,
            "With one host, its VMs cannot be evacuated.": len(hosts) == 1,
        }
        return Plan(
            f"Set the host group {self.name}",
            command("host-group", "set", self.name, *hosts, projects=",".join(names)),
            Request("host-group", self.name, {"hosts": hosts, "projects": projects}),
            warning=" ".join(text for text, holds in warnings.items() if holds),
        )


class RemoveHostGroup(Action):
    label, destructive = "Remove the host group", True

    name: Key

    def plan(self, scene: Scene) -> Plan:
        host_groups.require(host_groups.read(scene.api()), self.name)
        if bound := [each.name for each in scene.vms().ordered if each.host_group == self.name]:
            cure = f"Unbind each: bob vm bind NAME {host_groups.ANY}"
            raise UsageError(f"VMs are bound to it: {', '.join(bound[:10])}", cure=cure)
        request = Request("host-group", self.name, {"hosts": [], "projects": []})
        return Plan(f"{self.label} {self.name}", command("host-group", "rm", self.name), request)


class Bind(OnVm):
    label, function = "Bind to a host group", "bind"
    needs = (RequestKind.RESIZE,)
    warning = "A running VM reboots."

    host_group: Text = Field(title="Host group", examples=[host_groups.ANY])

    def arguments(self) -> dict[str, Any]:
        host_groups.specs(self.host_group)
        return self.model_dump()

    def line(self, vm: str) -> str:
        return command("vm", self.function, vm, self.host_group)


class Order(Action):
    label = "Set the start order"

    vm: Key = Field(description="The VM's id.")
    order: int = Field(title="Order, or 0 for none", ge=0, le=start_order.LAST)
    delay: Text = Field("", title="Delay before the next order", examples=["30s"])

    def plan(self, scene: Scene) -> Plan:
        vm = scene.user.vm(vms := scene.vms(), self.vm)
        delay = parse_seconds(self.delay, "--delay", "10m") if self.delay else 0

        def changed(known: StartOrder) -> dict[str, object]:
            others = {ident: each for ident, each in known.vms.items() if ident != vm.id}
            if len(others.keys() & vms.by_id.keys()) >= start_order.MOST:
                cure = "Remove one: bob vm order NAME 0"
                raise UsageError(f"at most {start_order.MOST} VMs have a start order", cure=cure)
            for ident in others.keys() - vms.by_id.keys():
                if scene.api().find(COMPUTE, f"/servers/{ident}") is None:
                    del others[ident]
            own = {vm.id: Position(order=self.order, delay=delay)} if self.order else {}
            return {"vms": others | own}

        line = command("vm", "order", handle(scene, vm), str(self.order), delay=self.delay)
        store = partial(StartOrder.change, ClusterRecords(scene.consul), start_order.NAME, changed)
        return Plan(f"{self.label}: {handle(scene, vm)}", line, first=store, vm=vm.id)
