"""Keep the desired number of servers, on live nodes and spread across the zones.

Requests one change at a time, and none while a Raft cluster is leaderless, has just changed, or is
unreachable.

- Too few servers: promote the best client.
- A recorded server runs as a client: promote it.
- A server has been down for longer than its grace period: replace it with the best client.
- A recorded client runs as a server (its host came back): demote it, unless its vote is needed.
- Too many servers: demote the least needed one.
- A zone has two servers more than another: replace one with a client from the other zone.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from bob.clients.api import majority
from bob.members.servers import judge
from bob.operations.duty import Action, Memory, Say, Submit
from bob.operations.record import Request
from bob.state.view import MAINTENANCE, ClusterView

SCOPES = ("servers", "cluster")
INTERVAL = 2.0
UNABLE_SECONDS = 3600.0  # how long to avoid a client whose promotion failed; it may get fixed
BOOT_SECONDS = 1200
TIMES = ("lost", "strayed", "quiet")


class QuorumKeeper:
    """The quorum duty. `memory` records when each condition began, on the clock of `now`."""

    name = "quorum"
    interval = INTERVAL

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        if reason := blind(view):
            forget_times(memory)
            return (Say(f"the servers are left unchanged: {reason}"),)
        lost = lasting(memory, "lost", {n: r for n in view.servers if (r := trouble(view, n))}, now)
        strayed = lasting(memory, "strayed", {n: "" for n in view.servers if _strays(view, n)}, now)
        quiet = lasting(memory, "quiet", {_picture(view): ""}, now)
        busy = any(scope in view.held for scope in SCOPES)
        last = unable(memory, view.servers, busy, now)
        if busy:
            return ()
        told = tuple(_tell(view, lost))
        if min(quiet.values()) < judge.STABLE_SECONDS:
            return told
        spec = _spec(view, lost, strayed, last)
        note(memory, spec)
        return (spec, *told) if spec else told


def blind(view: ClusterView) -> str:
    """Return why the servers cannot be assessed right now, or "" if they can."""
    if missing := [n.value for n in view.cluster.network_names() if n not in view.members]:
        return f"{missing[0]} is not responding"
    if not view.nomad_known:
        return "Nomad is not responding"
    if raft := judge.leaderless(view):
        return f"{raft} has no leader"
    for name, quorum in view.quorums.items():
        healthy = sum(quorum.healthy(voter) for voter in quorum.voters)
        if healthy < majority(len(quorum.voters)):
            return f"{name} has {healthy} healthy servers of {len(quorum.voters)}"
    return ""


def trouble(view: ClusterView, node: str) -> str:
    """Describe what is wrong with a server, or return "" if it is healthy."""
    for network in view.cluster.network_names():
        if not view.alive(node, network):
            return f"down on {network.value}"
    for name, quorum in view.quorums.items():
        if not quorum.healthy(node):
            return f"unhealthy in {name}"
    return ""


def least_needed(view: ClusterView) -> str:
    """Choose the server to demote: by fullest zone, then longest tenure, then fewest leaderships.

    Tenure protects a server that an operator has just promoted. Autopilot's `StableSince` is no
    substitute, because it resets whenever a busy server responds late.
    """
    zones = view.zones()
    leads = [quorum.leader for quorum in view.quorums.values()]

    def worth(name: str) -> tuple[int, str, int]:
        spec = view.specs[name]
        return -zones[spec.zone], spec.server_since, leads.count(name)

    return min(view.servers, key=worth)


def _spec(
    view: ClusterView, lost: dict[str, float], strayed: dict[str, float], last: Collection[str]
) -> Submit | None:
    """Choose the next server change, if any. Clients in `last` are a last resort."""
    wanted, count = judge.wanted_servers(view), len(view.servers)
    if count < wanted and (new := judge.best(view, last=last)):
        return Submit(Request("promote", new), f"{count} of {wanted} servers")
    for name, seconds in strayed.items():
        if seconds >= judge.STABLE_SECONDS and _strays(view, name):
            return Submit(Request("promote", name), f"{name} should be a server but is not")
    for name in sorted(lost, key=lost.__getitem__, reverse=True):
        if lost[name] >= _grace(view, name) and trouble(view, name):
            return _replacement(view, name, last, f"{name} has been down for {lost[name]:.0f} s")
    for name in view.clients:
        if judge.acts(view, name) and not judge.stranded(view, name) and _can_leave(view, name):
            return Submit(
                Request("demote", name), f"{name} should be a client but runs as a server"
            )
    if lost:  # the remaining changes only rebalance, and need a healthy cluster
        return None
    if count > wanted and _can_leave(view, worst := least_needed(view)):
        return Submit(Request("demote", worst), f"{count} servers; {wanted} are desired")
    worst = least_needed(view)
    if count == wanted and (other := judge.crowded(view, worst)) and other not in last:
        zone = view.specs[worst].zone
        return _replaced(worst, other, f"zone {zone} has more servers than that of {other}")
    return None


def _grace(view: ClusterView, node: str) -> int:
    """Return a server's grace period, extended while it boots after an update or shutdown."""
    updated = "hosts" in view.held and view.specs[node].state == MAINTENANCE
    return max(view.cluster.server_grace, BOOT_SECONDS if updated or "power" in view.held else 0)


def _replacement(view: ClusterView, lost: str, last: Collection[str], reason: str) -> Submit | None:
    """Request a lost server's replacement, or just its demotion if enough servers remain."""
    if len(view.servers) > judge.wanted_servers(view):
        return Submit(Request("demote", lost), reason) if _can_leave(view, lost) else None
    new = judge.best(view, lost, last)
    return _replaced(lost, new, reason) if new and judge.spare(view, lost, new) >= 0 else None


def _replaced(old: str, new: str, reason: str) -> Submit:
    return Submit(Request("replace-server", old, {"by": new}), reason)


def _can_leave(view: ClusterView, node: str) -> bool:
    """Return whether the node can leave the quorum without a risk that has to be accepted."""
    enough = 0 if judge.wanted_servers(view) == 1 else 1
    return not judge.votes_somewhere(view, node) or judge.spare(view, node) >= enough


def _strays(view: ClusterView, node: str) -> bool:
    """Return whether a recorded server is healthy but runs as a client."""
    return not judge.unfit(view, node) and bool(judge.runs_as_server(view, node))


def _tell(view: ClusterView, lost: dict[str, float]) -> Iterator[Say]:
    count, wanted = len(view.servers), judge.wanted_servers(view)
    for name, seconds in lost.items():
        if why := trouble(view, name):
            after = f"server {name} has been {why} for {seconds:.0f} s"
            if seconds < (grace := _grace(view, name)):
                yield Say(f"{after}; replaced after {grace} s")
            elif not judge.best(view, name):
                yield Say(f"{after}; no other node can replace it")
    if count < wanted and not judge.best(view):
        yield Say(f"{count} of {wanted} servers; no other node can be promoted")


def _picture(view: ClusterView) -> str:
    """Summarize the leaders and voters. Any change restarts the stabilization period."""
    return "; ".join(
        f"{name}: {quorum.leader} of {', '.join(sorted(quorum.voters))}"
        for name, quorum in view.quorums.items()
    )


DUTY = QuorumKeeper()


def lasting(memory: Memory, key: str, current: Mapping[str, str], now: float) -> dict[str, float]:
    """Return how many seconds each condition in `current` has lasted.

    A cleared condition is kept for autopilot's stabilization time, so that a flapping server counts
    as lost.
    """
    known: dict[str, tuple[float, float]] = memory.get(key, {})
    seen = {name: (known.get(name, (now, now))[0], now) for name in current}
    if key != "quiet":
        seen |= {
            name: (since, last)
            for name, (since, last) in known.items()
            if name not in current and now - last < judge.STABLE_SECONDS
        }
    memory[key] = seen
    return {name: now - since for name, (since, _) in seen.items()}


def forget_times(memory: Memory) -> None:
    """Reset all timers kept by `lasting`."""
    for key in TIMES:
        memory.pop(key, None)


def note(memory: Memory, spec: Submit | None) -> None:
    """Remember which client is being promoted."""
    new = ""
    if spec and spec.request.kind != "demote":
        new = str(spec.request.params.get("by", spec.request.target))
    memory["candidate"] = new, False


def unable(memory: Memory, servers: Collection[str], busy: bool, now: float) -> frozenset[str]:
    """Return the clients whose promotion failed within the last hour.

    `busy` means that an operation is changing the servers. A candidate that is not a server
    afterwards has failed.
    """
    failed: dict[str, float] = memory.get("unable", {})
    candidate, begun = memory.get("candidate", ("", False))
    if busy:
        memory["candidate"] = candidate, True
    elif candidate and begun:
        failed = {**failed, candidate: now}
        memory["candidate"] = "", False
    memory["unable"] = {
        name: at for name, at in failed.items() if name not in servers and now - at < UNABLE_SECONDS
    }
    return frozenset(memory["unable"])
