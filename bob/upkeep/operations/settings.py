"""`settings`: apply settings from the operator's inventory, such as the number of servers.

The robot reconciles the cluster afterwards, for example by promoting, demoting and replacing
servers. Only `compute_ha` configures daemons on the nodes, so this operation also rolls it out.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from pydantic import ValidationError

from bob.errors import PreflightRefused, UsageError
from bob.firewall.publishing import publish
from bob.members.servers.judge import refuse_sick
from bob.operations.kind import Kind, SafetyCheck
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.state import bmc_accounts
from bob.state.view import IN_SERVICE, ClusterView
from bob.upkeep.compute_ha.steps import STEPS
from bob.upkeep.rotation.absence import ABSENT_NODES, absent, refuse_to_kill
from bob.waiting import Deadline
from inventory import Cluster, NetworkName, Node, vm_networks
from inventory.compute_ha_rules import compute_ha_faults
from inventory.document import key
from inventory.rules import range_faults

NAME = "settings"
COMPUTE_HA = "compute_ha"
FREE_ADDRESSES = "free_addresses"
VM_NETWORK = "vm_network"
FIELDS = (
    "servers",
    "five_servers_from",
    "server_grace",
    "single_server",
    "registry",
    COMPUTE_HA,
    FREE_ADDRESSES,
    "storage",
    "firewall",
    VM_NETWORK,
    "size",
)
HARDWARE = "hardware"
"""The parameter that holds each node's disks, VM NIC and BMC, by node name."""


def settings_of(cluster: Cluster) -> dict[str, Any]:
    """Return an inventory's settings as JSON values."""
    found = cluster.model_dump(mode="json", include=set(FIELDS))
    return {name: found.get(name) for name in FIELDS}


def hardware_of(node: Node) -> dict[str, Any]:
    """Return the node fields that may change while it is a member, as JSON values."""
    return {"disks": list(node.disks), "vm_nic": node.vm_nic}


def hardware_change(before: Node, after: Node) -> dict[str, Any]:
    """Return a node's `HARDWARE` entry, which is empty if nothing has changed.

    BMC credentials are not compared, because each workstation may store them in a different place.
    """
    more: dict[str, Any] = {}
    if before.vm_nic_vlan != after.vm_nic_vlan:
        more["vm_nic_vlan"] = after.vm_nic_vlan
    if (before.bmc and before.bmc.endpoint()) != (after.bmc and after.bmc.endpoint()):
        more["bmc"] = after.bmc and after.bmc.model_dump(mode="json", exclude={"password"})
    return hardware_of(after) | more if more or hardware_of(before) != hardware_of(after) else {}


def with_settings(cluster: Cluster, settings: Mapping[str, Any]) -> Cluster:
    """Return the inventory with these settings applied. Raises `UsageError` if they are invalid."""
    known = (*FIELDS, HARDWARE)
    if unknown := sorted(set(settings) - set(known)):
        raise UsageError(
            f"unknown settings: {', '.join(unknown)}", cure=f"Available: {', '.join(known)}."
        )
    fields = {name: value for name, value in settings.items() if name != HARDWARE}
    try:
        judged = Cluster.model_validate({**cluster.model_dump(mode="json"), **fields})
        nodes = _with_hardware(cluster, settings.get(HARDWARE, {}))
    except ValidationError as error:
        wrong = ", ".join(f"{one['loc'][0]}: {one['msg']}" for one in error.errors())
        raise UsageError(f"invalid settings: {wrong}") from None
    changed = cluster.model_copy(
        update={"nodes": nodes, **{name: getattr(judged, name) for name in FIELDS}}
    )
    if changed.servers and changed.servers > len(changed.nodes):
        raise UsageError(
            f"{changed.servers} servers need as many nodes, but there are {len(changed.nodes)}",
            cure="Add nodes first.",
        )
    if changed.servers == 1 and changed.single_server is None:
        raise UsageError(
            "one server has no redundancy",
            cure="To accept that, set single_server: accept-no-redundancy",
        )
    if changed.compute_ha:
        for fault in compute_ha_faults(changed.compute_ha, changed.network_names()):
            raise UsageError(f"{key(fault.place)}: {fault.message}")
    if FREE_ADDRESSES in settings:
        refuse_taken(changed)
    if VM_NETWORK in settings and changed.vm_network:
        for field, reason in vm_networks.faults(changed.vm_network, *vm_networks.taken(changed)):
            raise UsageError(f"{VM_NETWORK}.{field}: {reason}")
    return changed


def refuse_taken(cluster: Cluster) -> None:
    """Raise `UsageError` if `free_addresses` is an unusable range or contains a used address."""
    if not (free := cluster.free_addresses):
        return
    for reason in range_faults(free, cluster.networks[NetworkName.MGMT].cidr):
        raise UsageError(f"{FREE_ADDRESSES}: {reason}")
    for node in cluster.nodes:
        for address in (*node.addresses.values(), *([node.bmc.address] if node.bmc else ())):
            if address in free:
                raise UsageError(f"{FREE_ADDRESSES}: {free} contains {address} of {node.name}")


def _with_hardware(cluster: Cluster, hardware: Mapping[str, Any]) -> tuple[Node, ...]:
    names = {node.name for node in cluster.nodes}
    if strangers := sorted(set(hardware) - names):
        raise UsageError(f"not nodes of this cluster: {', '.join(strangers)}")
    return tuple(
        Node.model_validate({**node.model_dump(), **hardware[node.name]})
        if node.name in hardware
        else node
        for node in cluster.nodes
    )


class TakeOver(Step[OperationContext]):
    """Record only the requested settings, as nodes may be added or removed concurrently."""

    name = "take-over"
    title = "Record the settings in the cluster's inventory"

    def probe(self, context: OperationContext) -> Probe:
        known = context.records.cluster()
        if with_settings(known, context.request.params) == known:
            return DONE
        return needed("the cluster's settings differ")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        wanted = context.request.params
        for node, hardware in wanted.get(HARDWARE, {}).items():
            if "bmc" in hardware and hardware["bmc"] is None:
                bmc_accounts.forget(context.records, node)
        context.records.change_cluster(lambda known: with_settings(known, wanted))
        if "firewall" in wanted:
            publish(context)


class TakeOverForGood(TakeOver):
    """A `TakeOver` that cannot be rolled back, because the daemons must match the inventory."""

    final = True


class Settings(Kind):
    """Change the settings of the cluster named by the target.

    The parameters are the changed `FIELDS`, and `HARDWARE` for the nodes whose hardware has
    changed.
    """

    name = NAME

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return ("cluster", "servers") if COMPUTE_HA in request.params else ("cluster",)

    def check(self, request: Request, view: ClusterView) -> None:
        if request.target != view.cluster.name:
            raise UsageError(f"this cluster is {view.cluster.name}, not {request.target}")
        with_settings(view.cluster, request.params)
        if COMPUTE_HA not in request.params:
            return
        refuse_sick(view)
        wanted = request.params[COMPUTE_HA]
        if wanted is None and view.cluster.compute_ha:
            refuse_to_kill(view)
        shut = [name for name, host in view.compute.items() if host.stage != IN_SERVICE]
        if shut and (wanted is None or wanted.get("mode") == "observe"):
            raise PreflightRefused(
                f"{', '.join(shut)} could never be unfenced",
                cure=f"Wait until all hosts are in service (bob ha status), or unfence them: bob "
                f"ha unfence {shut[0]}",
            )

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        if COMPUTE_HA in request.params and (away := absent(view)):
            yield SafetyCheck(
                ABSENT_NODES,
                f"{', '.join(away)} down: it would miss the new compute HA settings",
                "Bring it back, or remove it (bob remove-node).",
            )

    def done(self, request: Request, view: ClusterView) -> str:
        same = with_settings(view.cluster, request.params) == view.cluster
        return f"{view.cluster.name} already has these settings" if same else ""

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (TakeOverForGood(), *STEPS) if COMPUTE_HA in request.params else (TakeOver(),)


KIND = Settings()
