"""Computes the operations that reconcile the cluster with an inventory file. No I/O."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

from bob.operations.record import Request
from bob.services.catalogue import Catalogue, instances
from bob.services.specs import parse_spec
from bob.state.view import JOINING, ClusterView
from bob.upkeep.operations import settings
from inventory import Cluster, Node
from inventory.model import ComputeHa

ADD, REMOVE, UPGRADE = "add-node", "remove-node", "upgrade"
PASSWORD = {"bmc": {"password"}}


def differences(wanted: Cluster, view: ClusterView) -> tuple[Request, ...]:
    """Return the operations that bring the cluster to the desired state, in a safe order.

    Nodes are added before others are removed, so that instances and Raft votes have somewhere to
    move. The number of servers is only a setting: the robot promotes and demotes nodes to match. An
    `add-node` request carries the node's inventory entry; the host is inspected when it is added.
    """
    return (
        *_added(wanted, view),
        *_set(wanted, view),
        *_removed(wanted, view),
        *_upgraded(wanted, view),
    )


def by_hand(wanted: Cluster, view: ClusterView) -> tuple[str, ...]:
    """Describe the differences that no operation can apply, with advice for each."""
    return tuple(_by_hand(wanted, view))


def following(wanted: Cluster, view: ClusterView, catalogue: Catalogue) -> tuple[str, ...]:
    """Describe the instance count changes of services that scale with the cluster."""
    return tuple(_following(wanted, view, catalogue.extended(view.catalogue)))


def sentence(request: Request) -> str:
    """Describe a planned operation in one line."""
    if request.kind == settings.NAME:
        values = ", ".join(_setting(name, value) for name, value in request.params.items())
        return f"set {values}"
    if request.kind == UPGRADE:
        versions = request.params["versions"]
        return "upgrade " + ", ".join(f"{name} to {value}" for name, value in versions.items())
    if request.kind == ADD:
        node = request.params["node"]
        return f"add {request.target} ({node['addresses']['mgmt']}, zone {node['zone']})"
    return f"remove {request.target}"


def _added(wanted: Cluster, view: ClusterView) -> Iterator[Request]:
    taken = _taken(wanted, view)
    for node in wanted.nodes:
        if node.name in taken:
            continue
        if node.name not in view.specs or view.specs[node.name].state == JOINING:
            yield Request(ADD, node.name, {"node": node.model_dump(mode="json", exclude=PASSWORD)})


def _removed(wanted: Cluster, view: ClusterView) -> Iterator[Request]:
    """Yield removals, clients first, so that only a client that stays can replace a server."""
    kept = {node.name for node in wanted.nodes} | set(_taken(wanted, view).values())
    for name in (*view.clients, *view.servers):
        if name not in kept:
            yield Request(REMOVE, name)


def _taken(wanted: Cluster, view: ClusterView) -> Mapping[str, str]:
    """Map each new node that reuses a member's address to that member (renamed or replaced)."""
    owners = {
        address: node.name
        for node in view.cluster.nodes
        if node.name in view.specs
        for address in node.addresses.values()
    }
    return {
        node.name: owners[address]
        for node in wanted.nodes
        if node.name not in view.specs
        for address in node.addresses.values()
        if address in owners
    }


def _set(wanted: Cluster, view: ClusterView) -> Iterator[Request]:
    before, after = settings.settings_of(view.cluster), settings.settings_of(wanted)
    changed = {name: value for name, value in after.items() if value != before[name]}
    known = {node.name: node for node in view.cluster.nodes}
    hardware = {n.name: settings.hardware_change(known.get(n.name, n), n) for n in wanted.nodes}
    if other := {name: one for name, one in hardware.items() if one}:
        changed[settings.HARDWARE] = other
    if changed:
        yield Request(settings.NAME, view.cluster.name, changed)


def _upgraded(wanted: Cluster, view: ClusterView) -> Iterator[Request]:
    before, after = view.cluster.versions.model_dump(), wanted.versions.model_dump()
    changed = {name: value for name, value in after.items() if value != before[name]}
    if changed:
        yield Request(UPGRADE, view.cluster.name, {"versions": changed})


def _following(wanted: Cluster, view: ClusterView, catalogue: Catalogue) -> Iterator[str]:
    for name, document in sorted(view.services.items()):
        spec = parse_spec(document)
        if spec.scaled or name not in catalogue.names():
            continue
        rule = catalogue.service(name).count
        if isinstance(rule, int) or instances(rule, len(wanted.nodes)) == spec.count:
            continue
        count = instances(rule, len(wanted.nodes))
        yield f"{name}: {spec.count} -> {count} instances ({rule})"


def _by_hand(wanted: Cluster, view: ClusterView) -> Iterator[str]:
    if wanted.networks != view.cluster.networks:
        yield "networks: they cannot be changed after bob init"
    for new, old in _taken(wanted, view).items():
        yield (
            f"{new} has an address of {old}: a node cannot be renamed. Remove it, which wipes its "
            f"host, and add it again: bob remove-node {old}, then bob apply"
        )
    known = {node.name: node for node in view.cluster.nodes}
    for node in wanted.nodes:
        before = known.get(node.name) if node.name in view.specs else None
        if before and (changed := _changed(before, node)):
            yield f"{node.name}: {', '.join(changed)} changed: remove the node, then add it again"


def _changed(before: Node, after: Node) -> list[str]:
    """Return the names of the node's immutable fields that differ."""
    differs = {
        "zone": before.zone != after.zone,
        "addresses": before.addresses != after.addresses,
        "roles": before.roles != after.roles,
    }
    return [name for name, changed in differs.items() if changed]


def _setting(name: str, value: object) -> str:
    if name == settings.COMPUTE_HA:
        # Omit the defaults, which would bury the chosen values.
        chosen = ComputeHa.model_validate(value).model_dump(exclude_defaults=True) if value else {}
        return f"{name} {json.dumps(chosen)}" if value else f"{name} off"
    if name == settings.HARDWARE and isinstance(value, dict):
        return ", ".join(f"{node}: {_hardware(one)}" for node, one in value.items())
    if isinstance(value, dict):
        return f"{name} {json.dumps({key: one for key, one in value.items() if one is not None})}"
    return f"{name} {'by default' if value is None else value}"


def _hardware(one: Mapping[str, Any]) -> str:
    text = f"disks {' '.join(one['disks']) or 'none'}, vm_nic {one['vm_nic'] or 'none'}"
    if "vm_nic_vlan" in one:
        text += f", vm_nic_vlan {one['vm_nic_vlan'] or 'none'}"
    if "bmc" in one:
        bmc = one["bmc"]
        text += f", bmc {bmc['address']} ({bmc.get('protocol', 'ipmi')})" if bmc else ", bmc none"
    return text
