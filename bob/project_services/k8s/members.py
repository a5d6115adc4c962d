"""Decides where a control plane runs, and which replica to replace or restart. Pure.

etcd starts with one member. The others join one at a time as learners, which cannot cost a quorum.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from bob.project_services.k8s.records import Cluster, State
from bob.project_services.netns.decide import Host
from sidecars.k8s.records import Member
from sidecars.netns.records import Json, Replica

REPLICAS = 3
RENEW_SECONDS = 120 * 86400


def count(cluster: Cluster, hosts: Mapping[str, Host]) -> int:
    """Return the number of replicas. Two would fail twice as often as one.

    A single replica cannot be replaced, so it becomes three when its host is to be removed.
    """
    own, staying = cluster.state.hosts, {name for name, each in hosts.items() if not each.leaving}
    if len(own) == 1 and own[0] in hosts.keys() - staying and len(staying) > 1:
        return REPLICAS
    is_single = cluster.spec.single_replica and len(own) <= 1
    return 1 if is_single or len(staying) < REPLICAS else REPLICAS


def plan(
    cluster: Cluster,
    hosts: Mapping[str, Host],
    ports: Sequence[Replica],
    load: Mapping[str, int],
    failed: Collection[int],
) -> State:
    """Return the next state. The members in `failed` have long been out of the quorum."""
    state, own = cluster.state, {each.host: each for each in ports if not each.retired}
    members = [replace(e, joined=e.joined or cluster.report(e).voter) for e in state.members]
    state = replace(state, members=members, founded=state.founded or any(e.joined for e in members))
    spare = [name for name, each in hosts.items() if each.accepts and name not in state.hosts]
    for each in members:
        host, port = hosts.get(each.host), own.get(each.host)
        if host is None or host.leaving:
            is_due = True
        else:
            is_lost = each.number in failed or cluster.report(each).empty
            is_due = (is_lost or bool(port and port.port != each.port)) and not host.draining
            is_due &= host.accepts or bool(spare)
        if is_due and (not state.founded or _can_spare(cluster, each)):
            stays = bool(host and host.accepts and not spare)
            state = retire(state, [each])
            state = replace(state, hosts=[e for e in state.hosts if stays or e != each.host])
            break
    return _filled(state, hosts, own, load, spare, count(cluster, hosts))


def _can_spare(cluster: Cluster, member: Member) -> bool:
    """Return whether etcd has a quorum without a member, and no other removal is under way."""
    peers, members = cluster.leader.peers, cluster.state.members
    voters = [e for e in members if e.number != member.number and cluster.report(e).voter]
    if not peers or not {*peers} <= {each.peer_url for each in members}:
        return False
    return 2 * len(voters) > sum(e.joined or cluster.report(e).voter for e in members)


def retire(state: State, members: Collection[Member]) -> State:
    """Take members out. Their data stays until `erasable` names it."""
    retired = state.retired | {str(each.number): each.host for each in members}
    return replace(state, members=[e for e in state.members if e not in members], retired=retired)


def _filled(
    state: State,
    hosts: Mapping[str, Host],
    ports: Mapping[str, Replica],
    load: Mapping[str, int],
    spare: list[str],
    wanted: int,
) -> State:
    members, last = [*state.members], state.last_member
    used = {each.host for each in members}
    chosen = [e for e in state.hosts if e in used or (e in hosts and hosts[e].accepts)]
    while len(chosen) < wanted and (free := {*spare} - {*chosen}):
        zones = {hosts[name].zone for name in chosen if name in hosts}
        chosen.append(min((hosts[e].zone in zones, load.get(e, 0), e) for e in free)[2])
    for name in (each for each in chosen if each in ports and each not in used):
        members.append(Member(last := last + 1, name, ports[name].port, ports[name].address))
    return replace(state, hosts=chosen, members=members, last_member=last)


def seed(state: State) -> int:
    """Return the number of the member that may found etcd, or 0."""
    return 0 if state.founded or not state.members else state.members[0].number


def change(cluster: Cluster) -> Json:
    """Return the next change of etcd's members, or {}."""
    leader, known = cluster.leader, {each.peer_url: each for each in cluster.state.members}
    if strangers := sorted({*leader.peers} - known.keys()):
        return {"by": leader.number, "remove": strangers[0]}
    if len(leader.peers) == 1 and not leader.ready:  # the first API server starts undisturbed
        return {}
    if leader.peers and all(known[url].joined for url in leader.peers):
        for url, each in known.items():
            if url not in leader.peers and not each.joined and each.number in cluster.reports:
                return {"by": leader.number, "add": url}
    return {}


def erasable(cluster: Cluster) -> dict[str, str]:
    """Return the former members whose data is surplus: etcd is whole without them."""
    members = cluster.state.members
    is_whole = {*cluster.leader.peers} == {e.peer_url for e in members if cluster.is_ready(e)}
    return (
        cluster.state.retired
        if members and is_whole and all(map(cluster.is_ready, members))
        else {}
    )


def to_restart(
    cluster: Cluster, hosts: Mapping[str, Host], made_of: str, now: float
) -> list[Member]:
    """Return the members that get new programs and certificates now.

    That is each one that is out of the quorum anyway, or else one while all others are ready.
    """
    members = cluster.state.members
    due = [e for e in members if e.made_of != made_of or e.expires - now < RENEW_SECONDS]
    idle = [
        e
        for e in due
        if not e.revision
        or e.expires < now
        or (e.number in cluster.reports and not cluster.report(e).voter)
    ]
    if idle or any(e.host not in hosts or hosts[e.host].draining for e in members):
        return idle
    safe = (e for e in due if all(cluster.is_ready(other) for other in members if other != e))
    return sorted(safe, key=lambda each: each.number == cluster.leader.number)[:1]
