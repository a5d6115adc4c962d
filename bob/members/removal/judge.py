"""Preconditions and safety checks for removing a node. Pure functions of a cluster view."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from bob.clients.api import majority
from bob.errors import GuardRefused, NotYet, PreflightRefused, UsageError
from bob.members.maintenance.guards import QUORUM_LOSS, last_instance
from bob.members.servers import judge
from bob.operations.kind import SafetyCheck
from bob.services.catalogue import Catalogue
from bob.services.specs import parse_spec
from bob.state.view import ClusterView, ComputeHost
from inventory import NetworkName

NOT_WIPED, ZONE_SPREAD, DATA = "not-wiped", "zone-spread", "data"
VIRTUAL_MACHINES = "virtual-machines"
ZONES = 3  # with fewer zones, one always holds a majority


def is_server(view: ClusterView, node: str) -> bool:
    """Return whether the node is recorded as a server or still runs as one."""
    return judge.should_serve(view, node) or judge.acts(view, node)


def refuse(view: ClusterView, node: str) -> None:
    """Raise, before anything is changed, for problems that `--accept` cannot override."""
    known = list(dict.fromkeys((*view.specs, *(n.name for n in view.cluster.nodes))))
    judge.require(view, node, known)
    if known == [node] or view.servers == (node,):
        raise UsageError(
            f"{node} is the last server",
            cure="Promote another node first, or destroy the whole cluster: bob reset",
        )
    if not view.nomad_known or NetworkName.MGMT not in view.members:
        raise NotYet("Nomad or Consul is not responding", cure="See: bob status")
    half = [net.value for net in view.cluster.network_names() if view.alive(node, net)]
    if half and not view.alive(node):
        raise PreflightRefused(
            f"{node} is unreachable on mgmt but alive on {', '.join(half)}: it can neither be told "
            "to leave nor be presumed dead",
            cure="Repair its mgmt network, or power it off, then try again.",
        )
    if is_server(view, node):
        _refuse_server(view, node)


def guards(view: ClusterView, node: str, catalogue: Catalogue) -> Iterator[SafetyCheck]:
    """Yield the risks of removing the node, as safety checks."""
    if is_server(view, node):
        yield from _quorum_loss(view, node)
        yield from _zone_spread(view, node)
    yield from last_instance(view, node, catalogue)
    if volumes := view.volumes.get(node):
        yield SafetyCheck(
            DATA,
            f"the volumes {', '.join(volumes)} exist only on {node} and would be lost",
            cure="Copy their data to another node first.",
        )
    alone = [n for n, spec in view.services.items() if parse_spec(spec).nodes == (node,)]
    if alone:
        yield SafetyCheck(
            DATA,
            f"the data of {', '.join(sorted(alone))} exists only on {node} and would be lost",
            cure="Copy it to another node first.",
        )
    if (host := view.compute.get(node)) and host.holds_vms:
        yield _virtual_machines(view, node, host)
    if not view.alive(node):
        yield SafetyCheck(
            NOT_WIPED,
            f"{node} is not responding, so its disks keep the cluster's keys, data and binaries",
            cure="Power it on, so that it can be wiped.",
        )


def _virtual_machines(view: ClusterView, node: str, host: ComputeHost) -> SafetyCheck:
    """Return the check for VMs: removal kills those on a live node and abandons a dead node's."""
    if view.alive(node) and not host.waits:
        return SafetyCheck(
            VIRTUAL_MACHINES,
            f"VMs are running on {node} ({host.vms}) and would be killed",
            cure=f"Live-migrate them first: bob maintain {node}",
        )
    return SafetyCheck(
        VIRTUAL_MACHINES,
        f"the VMs of {node} have not been evacuated yet",
        cure="Wait for the evacuation: bob ha status.",
    )


def _refuse_server(view: ClusterView, node: str) -> None:
    if raft := judge.leaderless(view):
        raise NotYet(
            f"{raft} has no leader, so no server can leave",
            cure="See bob status. If servers are lost for good: bob recover-quorum.",
        )
    if judge.spare(view, node, judge.substitute(view, node)) < 0:
        raise GuardRefused(
            f"without {node} the healthy servers have no quorum",
            cure="Wait until the others are healthy (bob status), or add a node first.",
        )


def _quorum_loss(view: ClusterView, node: str) -> Iterator[SafetyCheck]:
    coming = judge.substitute(view, node)
    if judge.spare(view, node, coming) < min(judge.spare(view, ""), 1):
        yield SafetyCheck(
            QUORUM_LOSS,
            f"no other node can be promoted: without {node}, the loss of one more server stops the "
            "cluster",
            cure="Add a node first (bob add-node).",
        )


def _zone_spread(view: ClusterView, node: str) -> Iterator[SafetyCheck]:
    """Object if the removal would newly give one zone a majority of the servers."""
    coming = judge.substitute(view, node)
    after = [name for name in (*view.servers, coming) if name and name != node]
    crowded = _majority_zone(view, after)
    if crowded and not _majority_zone(view, list(view.servers)):
        yield SafetyCheck(
            ZONE_SPREAD,
            f"zone {crowded} would hold the majority of the {len(after)} servers: without {node}, "
            "the loss of that zone stops the cluster",
            cure="Add a node to another zone first.",
        )


def _majority_zone(view: ClusterView, servers: list[str]) -> str:
    if len({spec.zone for spec in view.specs.values()}) < ZONES:
        return ""
    zones = Counter(view.specs[name].zone for name in servers)
    return next((z for z, count in zones.items() if count >= majority(len(servers))), "")
