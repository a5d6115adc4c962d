"""Pure queries about the current servers, candidates for promotion and failure tolerance."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from datetime import datetime

from bob.clients.api import AutopilotServer, Quorum, RaftConfiguration, majority
from bob.errors import NotYet, UsageError
from bob.state.view import MEMBER, SERVER, ClusterView

# Autopilot's ServerStabilizationTime: how long a server must be healthy to become a voter.
STABLE_SECONDS = 10.0


def wanted_servers(view: ClusterView) -> int:
    """Return the desired number of servers, which may exceed the number of nodes."""
    zones = [spec.zone for spec in view.specs.values()]
    return view.cluster.server_count(zones)


def acts(view: ClusterView, node: str) -> bool:
    """Return whether the node is a Raft peer, or is alive as a server on any network."""
    if any(peer.name == node for raft in _rafts(view) for peer in raft.peers):
        return True
    return any(
        node in seen and seen[node].server and view.alive(node, network)
        for network, seen in view.members.items()
    )


def stranded(view: ClusterView, node: str) -> bool:
    """Return whether the node is cut off from mgmt and votes only where it is still alive.

    Its agent cannot receive tasks, so it stays a server on those networks until mgmt is back: a
    running server that is removed from Raft gets added again.
    """
    heard = {network for network in view.members if view.alive(node, network)}
    others = (quorum for network, quorum in view.consul.items() if network not in heard)
    counts = any(node in quorum.voters for quorum in (*others, view.nomad))
    return view.gone(node) and bool(heard) and not counts


def runs_as_server(view: ClusterView, node: str) -> str:
    """Return why the node is not running as a server everywhere, or "". Ignores voter status."""
    for network in view.cluster.network_names():
        member = view.members.get(network, {}).get(node)
        if not view.alive(node, network) or member is None:
            return f"{node} is not alive on {network.value}"
        if not member.server:
            return f"{node} is a client on {network.value}"
    raft = view.nomad.raft
    if raft is None or node not in {peer.name for peer in raft.peers}:
        return f"{node} is not a Nomad server"
    return ""


def lacks(view: ClusterView, node: str) -> str:
    """Return why the node is not a healthy, stable voter in every quorum, or "" if it is."""
    for name, quorum in view.quorums.items():
        if quorum.health is None:
            return f"the servers of {name} are unknown"
        if lack := quorum.lacks(node):
            return f"{node} {lack} in {name}"
        server = quorum.server(node)
        if server is None or not stable(server, view.now):
            return f"{node} is not yet stable in {name}"
    return ""


def require(view: ClusterView, node: str, names: Collection[str]) -> None:
    """Raise `UsageError` unless `node` is in `names`."""
    if node not in names:
        raise UsageError(
            f"{view.cluster.name} has no node {node!r}", cure=f"Available: {', '.join(names)}."
        )


def unsound(view: ClusterView) -> str:
    """Return why it is unsafe to restart a server now, or "" if it is safe."""
    for name in view.servers:
        if lack := lacks(view, name):
            return lack
        if not (name in view.nodes and view.nodes[name].ready):
            return f"{name} is not ready in Nomad"
    return ""


def refuse_sick(view: ClusterView) -> None:
    """Raise `NotYet` if a server is known to be unhealthy, before work on all servers starts.

    A late response or a server that is not yet stable does not count; each restart waits for those.
    """
    if reason := _sick(view):
        raise NotYet(reason, cure="Every server must be healthy first: bob status.")


def stable(server: AutopilotServer, now: float) -> bool:
    """Return whether the server's autopilot health has been unchanged for `STABLE_SECONDS`.

    If the Raft leader's clock is far ahead of ours, the timestamp is meaningless and the server's
    vote is taken as proof instead.
    """
    age = now - datetime.fromisoformat(server.stable_since).timestamp()
    return not -1.0 <= age < STABLE_SECONDS


def unfit(view: ClusterView, node: str) -> str:
    """Return why the node cannot be promoted, or "" if it can."""
    if not view.nomad_known:
        return "Nomad is not responding"
    if (spec := view.specs.get(node)) is None:
        return f"{node} is not a node of {view.cluster.name}"
    if spec.state != MEMBER:
        return f"{node} is {spec.state}"
    for network in view.cluster.network_names():
        if not view.alive(node, network):
            return f"{node} is not alive on {network.value}"
    found = view.nodes.get(node)
    if found is None or not found.ready:
        return f"{node} is not ready in Nomad"
    return f"{node} is being drained" if found.draining else ""


def best(view: ClusterView, leaving: str = "", last: Collection[str] = ()) -> str:
    """Choose the client to promote once `leaving` is demoted, or return "" if none is eligible.

    Nodes in `last` and nodes that cannot run a Ceph monitor rank last. Otherwise prefer the zone
    with the fewest servers, then a node that already runs as a server, then inventory order.
    """
    zones = view.zones()
    if leaving in view.servers:
        zones[view.specs[leaving].zone] -= 1
    fit = [name for name in view.clients if name != leaving and not unfit(view, name)]

    def place(name: str) -> tuple[bool, int, bool]:
        return (
            name in last or lacks_monitor(view, name),
            zones[view.specs[name].zone],
            not acts(view, name),
        )

    return min(fit, key=place, default="")


def lacks_monitor(view: ClusterView, node: str) -> bool:
    """Return whether the node's Ceph is too old to join the monitors. It can still be a server."""
    return node in view.storage.get("report", {}).get("outdated", ())


def substitute(view: ClusterView, leaving: str) -> str:
    """Return the node to promote before `leaving` is demoted; "" if none is needed or eligible."""
    needed = should_serve(view, leaving) and len(view.servers) <= wanted_servers(view)
    return best(view, leaving) if needed else ""


def spare(view: ClusterView, leaving: str, coming: str = "") -> int:
    """Return how many server failures the weakest Raft cluster would tolerate after a change.

    `coming` becomes a voter, then `leaving` is removed. The result is negative if there would be no
    quorum, or if a Raft cluster's health is unknown.
    """
    return min(_spare(view, quorum, leaving, coming) for quorum in view.quorums.values())


def votes_somewhere(view: ClusterView, node: str) -> bool:
    """Return whether the node is a voter in any Raft cluster."""
    return any(node in quorum.voters for quorum in view.quorums.values())


def leaderless(view: ClusterView) -> str:
    """Return the name of a Raft cluster that has no leader and so cannot be changed, or ""."""
    for name, quorum in view.quorums.items():
        if not quorum.leader or quorum.health is None:
            return name
    return ""


def crowded(view: ClusterView, node: str) -> str:
    """Return an eligible client that would balance the zones better than `node`, or "".

    The loss of one zone should not take out a majority of the servers.
    """
    zones = view.zones()
    here = zones[view.specs[node].zone] + (node not in view.servers)
    others = [
        name
        for name in view.clients
        if name != node and zones[view.specs[name].zone] <= here - 2 and not unfit(view, name)
    ]
    return min(others, key=lambda name: zones[view.specs[name].zone], default="")


def should_serve(view: ClusterView, node: str) -> bool:
    """Return whether the node's desired role is server."""
    return node in view.specs and view.specs[node].role == SERVER


def _sick(view: ClusterView) -> str:
    for name in view.servers:
        for raft, quorum in view.quorums.items():
            if quorum.health and (lack := quorum.lacks(name)):
                return f"{name} {lack} in {raft}"
        if view.nomad_known and not (name in view.nodes and view.nodes[name].ready):
            return f"{name} is not ready in Nomad"
    return ""


def _spare(view: ClusterView, quorum: Quorum, leaving: str, coming: str) -> int:
    if quorum.health is None:
        return -1
    new = frozenset({coming} if coming else ())
    voters = (quorum.voters | new) - {leaving}
    sound = new | quorum.sound([name for name in quorum.voters if not view.gone(name)])
    return len(sound & voters) - majority(len(voters))


def _rafts(view: ClusterView) -> Iterator[RaftConfiguration]:
    return (quorum.raft for quorum in view.quorums.values() if quorum.raft)
