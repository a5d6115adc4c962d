"""Who is a server, who could be one, and what the loss of one would mean. Nothing is asked."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from datetime import datetime

from bob.clients.api import AutopilotServer, Quorum, RaftConfiguration, majority
from bob.errors import NotYet, UsageError
from bob.state.view import MEMBER, SERVER, ClusterView

# Autopilot's own ServerStabilizationTime: a server gets its vote after so long without a fault.
STABLE_SECONDS = 10.0


def wanted_servers(view: ClusterView) -> int:
    """How many servers the cluster should have; there may be fewer nodes."""
    zones = [spec.zone for spec in view.specs.values()]
    return view.cluster.server_count(zones)


def acts(view: ClusterView, node: str) -> bool:
    """The node is in a raft, or it is alive and runs as a server on some network."""
    if any(peer.name == node for raft in _rafts(view) for peer in raft.peers):
        return True
    return any(
        node in seen and seen[node].server and view.alive(node, network)
        for network, seen in view.members.items()
    )


def stranded(view: ClusterView, node: str) -> bool:
    """The node is cut off from mgmt, so its agent gets no task, and counts only where it is heard.

    There it stays a server until it is back: one that runs is added to its raft again.
    """
    heard = {network for network in view.members if view.alive(node, network)}
    others = (quorum for network, quorum in view.consul.items() if network not in heard)
    counts = any(node in quorum.voters for quorum in (*others, view.nomad))
    return view.gone(node) and bool(heard) and not counts


def runs_as_server(view: ClusterView, node: str) -> str:
    """What the node lacks to run as a server everywhere, votes apart; "" when it does."""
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
    """What the node lacks to be a full server: a vote, health, stability. "" when it is one."""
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
    """Raise `UsageError` when the node is none of these names."""
    if node not in names:
        raise UsageError(
            f"{view.cluster.name} has no node {node!r}", cure=f"Available: {', '.join(names)}."
        )


def unsound(view: ClusterView) -> str:
    """Why no server may be restarted now, or ""."""
    for name in view.servers:
        if lack := lacks(view, name):
            return lack
        if not (name in view.nodes and view.nodes[name].ready):
            return f"{name} is not ready in Nomad"
    return ""


def refuse_sick(view: ClusterView) -> None:
    """Raise `NotYet` when work on all servers should not even begin.

    Only what is seen counts: an answer that was late, or a server that is not yet stable, is
    waited for before each restart.
    """
    if reason := _sick(view):
        raise NotYet(reason, cure="Every server must be healthy first: bob status.")


def stable(server: AutopilotServer, now: float) -> bool:
    """Autopilot has found the server the same for long enough.

    A clock of the leader that is far ahead of ours proves nothing; its vote does then.
    """
    age = now - datetime.fromisoformat(server.stable_since).timestamp()
    return not -1.0 <= age < STABLE_SECONDS


def unfit(view: ClusterView, node: str) -> str:
    """Why the node should not become a server; "" when it may."""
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
    """The client that should become a server when `leaving` is one no more; "" when none is fit.

    Those of `last` come last, with those that cannot run a Ceph monitor. Then the zone with the
    fewest servers is first, then one that runs as a server already, then the inventory's order.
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
    """The node's Ceph is older than the monitors admit: it could be a server, but no monitor."""
    return node in view.storage.get("report", {}).get("outdated", ())


def substitute(view: ClusterView, leaving: str) -> str:
    """Who has to become a server before `leaving` is one no more; "" when nobody has to or can."""
    needed = should_serve(view, leaving) and len(view.servers) <= wanted_servers(view)
    return best(view, leaving) if needed else ""


def spare(view: ClusterView, leaving: str, coming: str = "") -> int:
    """Servers that could fail after the change, in the weakest raft; negative: no majority.

    `leaving` gives up its vote after `coming` has got one. A raft that is not known has nothing.
    """
    return min(_spare(view, quorum, leaving, coming) for quorum in view.quorums.values())


def votes_somewhere(view: ClusterView, node: str) -> bool:
    """The node is a voter in some raft."""
    return any(node in quorum.voters for quorum in view.quorums.values())


def leaderless(view: ClusterView) -> str:
    """The raft that cannot be changed since it has no leader, by its name; "" when all have."""
    for name, quorum in view.quorums.items():
        if not quorum.leader or quorum.health is None:
            return name
    return ""


def crowded(view: ClusterView, node: str) -> str:
    """The fit client that had better be a server than `node`, for the zones' sake; or "".

    With it the zones would differ by less: no zone should take a majority with it.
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
    """The node should be a server."""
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
