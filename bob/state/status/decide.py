"""Derive the cluster's status from a snapshot of its servers. Pure: no I/O and no clock.

Also works out whether the cluster tolerates another host failure, and what would stop if not. A
host is needed if a Raft cluster, or a service whose data is pinned to certain nodes, would lose its
quorum without it. Services that can be rescheduled are down only briefly and do not count.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from bob.clients.api import NO_VOTE, NOT_HEALTHY, majority
from bob.clients.consul import Check, MemberStatus
from bob.state import versions
from bob.state.operator_context import Context
from bob.state.status.snapshot import (
    FAILED,
    SERVICE,
    ConsulView,
    NomadView,
    OperationLine,
    Part,
    Parts,
    RobotView,
    Snapshot,
    Unknown,
    at_work,
    healthy_allocations,
    healthy_instances,
    parts_of,
    sentence_of,
)
from bob.state.status.view import (
    AgentState,
    ClusterStatus,
    Need,
    NodeStatus,
    NomadState,
    RobotStatus,
    ServiceStatus,
    Spare,
)
from inventory import NetworkName

JOB = "service"  # Nomad's job type for long-running jobs
AGENT_STATES = {
    MemberStatus.ALIVE: AgentState.ALIVE,
    MemberStatus.LEAVING: AgentState.LEFT,
    MemberStatus.LEFT: AgentState.LEFT,
    MemberStatus.FAILED: AgentState.FAILED,
    MemberStatus.NONE: AgentState.FAILED,
}
Least = Callable[[str, int], int]
"""Maps a service and its instance count to the minimum that must run; 0 if it is stateless."""


def one(service: str, count: int) -> int:
    """Require one instance, the default for an unknown service."""
    return 1


def decide(context: Context, snapshot: Snapshot, least: Least = one) -> ClusterStatus:
    """Return the cluster's status, with a reason for everything that needs attention."""
    parts = parts_of(snapshot)
    nodes = tuple(_nodes(context, parts))
    mgmt = parts.consul[NetworkName.MGMT].view
    services = _services_of(parts.nomad.view, mgmt)
    return ClusterStatus(
        cluster=context.cluster,
        reasons=(
            *_reasons(parts, nodes, services),
            *_robot_reasons(snapshot.robot, mgmt, nodes),
            *_storage_troubles(snapshot.robot),
        ),
        failures=tuple(_failures(snapshot.robot)),
        robot=_robot(snapshot, mgmt),
        consul_leaders={network: part.leader for network, part in parts.consul.items()},
        nomad_leader=parts.nomad.leader,
        nodes=nodes,
        services=(*services, *_storage_of(snapshot.robot)),
        spare=spare_of(parts, nodes, snapshot, least),
        out_of_service=tuple(_out_of_service(snapshot.robot, nodes)),
        broken_vms=() if isinstance(snapshot.robot, Unknown) else snapshot.robot.broken_vms,
    )


def control_plane_reasons(context: Context, snapshot: Snapshot) -> tuple[str, ...]:
    """Return the reasons that `decide` would report, except those about services and storage."""
    parts = parts_of(snapshot)
    nodes, mgmt = tuple(_nodes(context, parts)), parts.consul[NetworkName.MGMT].view
    return (*_reasons(parts, nodes, ()), *_robot_reasons(snapshot.robot, mgmt, nodes))


def _robot(snapshot: Snapshot, mgmt: ConsulView | None) -> RobotStatus:
    seen = snapshot.robot
    if isinstance(seen, Unknown):
        return RobotStatus()
    return RobotStatus(
        leader=seen.leader or None,
        epoch=seen.epoch,
        sentence=sentence_of(seen.leader, mgmt.checks if mgmt else ()),
        pause=seen.pause if seen.pause and seen.pause.in_force(snapshot.now) else None,
        at_work=tuple((o.kind, o.target) for o in at_work(seen.operations)),
    )


def _nodes(context: Context, parts: Parts) -> Iterator[NodeStatus]:
    """Yield the status of the nodes in the context, then of those that joined later."""
    mgmt = parts.consul[NetworkName.MGMT].view
    members = {member.name: member for member in mgmt.members} if mgmt else {}
    known = {node.name: node for node in context.nodes}
    running = versions.by_node(mgmt.checks if mgmt else ())
    joined = (m.name for m in members.values() if m.status is MemberStatus.ALIVE)
    for name in dict.fromkeys([*known, *sorted(joined)]):
        votes = {part.votes(name) for part in parts.consul.values()}
        yield NodeStatus(
            name=name,
            zone=known[name].zone if name in known else "",
            networks={net: _agent_state(name, part.view) for net, part in parts.consul.items()},
            server=members[name].server if name in members else known[name].server,
            consul_voter=None if None in votes else votes == {True},
            nomad_voter=parts.nomad.votes(name),
            nomad=_nomad_state(name, parts.nomad.view),
            version=running.get(name),
        )


def _agent_state(name: str, view: ConsulView | None) -> AgentState:
    if view is None:
        return AgentState.UNKNOWN
    states = (AGENT_STATES[m.status] for m in view.members if m.name == name)
    return next(states, AgentState.ABSENT)


def _nomad_state(name: str, view: NomadView | None) -> NomadState:
    """Return a node's Nomad state. A reinstalled node has two ids for a day; the ready one wins."""
    if view is None:
        return NomadState.UNKNOWN
    nodes = [node for node in view.nodes if node.name == name]
    if not nodes:
        return NomadState.ABSENT
    ready = [node for node in nodes if node.ready]
    if not ready:
        return NomadState.DOWN
    return NomadState.READY if any(n.eligible for n in ready) else NomadState.MAINTENANCE


def _services_of(nomad: NomadView | None, mgmt: ConsulView | None) -> tuple[ServiceStatus, ...]:
    """Return the status of all running service jobs, sorted by name. See `healthy_instances`."""
    if nomad is None:
        return ()
    checks = mgmt.checks if mgmt else ()
    return tuple(
        ServiceStatus(
            name=job.name,
            desired=job.desired,
            healthy=healthy_instances(job, nomad.nodes, checks),
        )
        for job in sorted(nomad.jobs, key=lambda job: job.name)
        if job.type == JOB and not job.stopped
    )


def _reasons(
    parts: Parts, nodes: Sequence[NodeStatus], services: Sequence[ServiceStatus]
) -> tuple[str, ...]:
    """List the problems of quorums, nodes and services, broadest first."""
    return (
        *_parts(parts),
        *(reason for node in nodes for reason in _node(node)),
        *(reason for node in nodes if node.server for reason in _not_voting(node, parts)),
        *_silent_servers(parts, nodes),
        *_unfit_servers(parts, nodes),
        *_services(services),
    )


def _robot_reasons(
    robot: RobotView | Unknown, mgmt: ConsulView | None, nodes: Sequence[NodeStatus]
) -> Iterator[str]:
    """Report a robot without a leader, and unhealthy bob-agents on live nodes.

    Yields nothing while Consul on mgmt is down or leaderless, which is reported separately.
    """
    if mgmt is None or mgmt.raft.leader is None:
        return
    if isinstance(robot, Unknown):
        yield f"the robot's state is unknown ({robot.reason})"
    elif not robot.leader:
        yield "the robot has no leader: nothing is repaired, and operations are stalled"
    alive = {n.name for n in nodes if n.networks[NetworkName.MGMT] is AgentState.ALIVE}
    for check in mgmt.checks:
        if check.service_name == SERVICE and not check.passing and check.node in alive:
            yield f"{check.node}: bob-agent is {check.status}: {check.output.strip()}"


def _storage_of(robot: RobotView | Unknown) -> Iterator[ServiceStatus]:
    """Present Ceph, which is not a Nomad job, as a service with one instance per OSD host."""
    if not isinstance(robot, Unknown) and (found := robot.storage) and found.hosts:
        yield ServiceStatus(name="ceph", desired=len(found.hosts), healthy=len(found.good))


def _storage_troubles(robot: RobotView | Unknown) -> Iterator[str]:
    if not isinstance(robot, Unknown) and robot.storage:
        yield from (f"Ceph: {trouble}" for trouble in robot.storage.troubles)


def _out_of_service(robot: RobotView | Unknown, nodes: Sequence[NodeStatus]) -> Iterator[str]:
    """Report hosts that are up but accept no VMs. Hosts that are down are reported separately."""
    stages = {} if isinstance(robot, Unknown) else robot.out_of_service
    for node in nodes:
        if node.name in stages and node.networks[NetworkName.MGMT] is AgentState.ALIVE:
            yield f"{node.name}: takes no VMs: {stages[node.name]} (bob ha status)"


def _failures(robot: RobotView | Unknown) -> Iterator[str]:
    """Report failed operations, which wait for the operator."""
    for operation in () if isinstance(robot, Unknown) else robot.operations:
        if operation.state == FAILED:
            why = f": {operation.error}" if operation.error else ""
            name = f"{operation.kind} {operation.target}"
            yield f"operation {name} failed{why} (bob op show {operation.id})"


def _parts(parts: Parts) -> Iterator[str]:
    for part in parts.all:
        if part.view is None:
            reasons = (v.reason for v in part.views.values() if isinstance(v, Unknown))
            yield f"{part.name}: no server responds ({next(reasons, 'none is known')})"
        elif part.leader is None:
            yield f"{part.name} has no leader"


def _node(node: NodeStatus) -> Iterator[str]:
    for state in (AgentState.FAILED, AgentState.LEFT, AgentState.ABSENT):
        where = [network.value for network, found in node.networks.items() if found is state]
        if where:
            yield f"{node.name}: {state.value} on {', '.join(where)}"
    if node.nomad in (NomadState.DOWN, NomadState.ABSENT):
        yield f"{node.name}: Nomad client is {node.nomad.value}"


def _not_voting(node: NodeStatus, parts: Parts) -> Iterator[str]:
    missing = [part.name for part in parts.all if _lacks(part, node.name) == NO_VOTE]
    if missing:
        yield f"{node.name}: a server, but not a voter of {', '.join(missing)}"


def _silent_servers(parts: Parts, nodes: Sequence[NodeStatus]) -> Iterator[str]:
    """Report servers that are alive in gossip but whose API does not respond."""
    alive = {n.name for n in nodes if n.networks[NetworkName.MGMT] is AgentState.ALIVE}
    for part in parts.all:
        for server, view in part.views.items():
            if part.view is not None and isinstance(view, Unknown) and server in alive:
                yield f"{server}: {part.name} is not responding ({view.reason})"


def _unfit_servers(parts: Parts, nodes: Sequence[NodeStatus]) -> Iterator[str]:
    """Report live servers that autopilot considers unhealthy, e.g. because their log lags."""
    whole = [n.name for n in nodes if set(n.networks.values()) == {AgentState.ALIVE}]
    for part in parts.all:
        for name in whole:
            if _lacks(part, name) == NOT_HEALTHY:
                yield f"{name}: unhealthy according to the autopilot of {part.name}"


def _lacks(part: Part[ConsulView] | Part[NomadView], server: str) -> str:
    """Return `Quorum.lacks` for the server, or "" if no server responded."""
    return part.view.quorum.lacks(server) if part.view else ""


def _services(services: Sequence[ServiceStatus]) -> Iterator[str]:
    for service in services:
        if service.healthy < service.desired:
            yield f"service {service.name}: {service.healthy} of {service.desired} healthy"


def spare_of(
    parts: Parts,
    nodes: Sequence[NodeStatus],
    snapshot: Snapshot,
    least: Least = one,
) -> Spare | None:
    """Work out which hosts may fail now. Return None if any Raft cluster's state is unknown."""
    if any(part.view is None for part in parts.all):
        return None
    robot = snapshot.robot
    up = tuple(n.name for n in nodes if n.networks[NetworkName.MGMT] is AgentState.ALIVE)
    lost = tuple(n.name for n in nodes if AgentState.FAILED in n.networks.values())
    voters = {part.name: _sound_voters(part, nodes) for part in parts.all}
    needs = [Need(frozenset(up), f"{p.name} has no leader") for p in parts.all if not p.leader]
    needs += _raft_needs(parts, voters)
    clients = [n for n in nodes if not n.server and n.nomad is NomadState.READY]
    replaced = bool(needs and clients and not _rests(robot, snapshot.now))
    places = {} if isinstance(robot, Unknown) else robot.places
    mgmt = parts.consul[NetworkName.MGMT].view
    if parts.nomad.view is not None and mgmt is not None:
        needs += _data_needs(parts.nomad.view, mgmt.checks, places, least)
    if not isinstance(robot, Unknown) and robot.storage and robot.storage.needed:
        needs.append(
            Need(robot.storage.needed, "some Ceph data has too few replicas to lose a host")
        )
    if not isinstance(robot, Unknown) and robot.stranded:
        hosts = " or ".join(sorted(robot.stranded))
        needs.append(Need(robot.stranded, f"the VMs of {hosts} would not fit on the other hosts"))
    zones = () if needs else tuple(_whole_zones(parts, nodes, voters))
    operations = () if isinstance(robot, Unknown) else robot.operations
    until = _until(lost, operations, replaced=replaced) if needs else ""
    return Spare(up, lost, tuple(needs), zones, until)


def _sound_voters(
    part: Part[ConsulView] | Part[NomadView], nodes: Sequence[NodeStatus]
) -> frozenset[str]:
    """Return the part's healthy voters, as defined by `Quorum.sound`."""
    if part.view is None:
        return frozenset()
    network = next((n for n in NetworkName if part.name.endswith(f" {n.value}")), NetworkName.MGMT)
    return part.view.quorum.sound(
        [n.name for n in nodes if n.networks.get(network) is AgentState.ALIVE]
    )


def _raft_needs(parts: Parts, voters: Mapping[str, frozenset[str]]) -> Iterator[Need]:
    """Yield a `Need` for quorums with no spare server, merging those with the same servers."""
    found: dict[tuple[frozenset[str], int], list[str]] = {}
    for part in parts.all:
        size = len(part.view.raft.voters) if part.view else 0
        sound = voters[part.name]
        if part.leader and len(sound) - 1 < majority(size):
            found.setdefault((sound, size), []).append(part.name)
    for (sound, size), names in found.items():
        who = "the cluster" if len(names) == len(parts.all) else " and ".join(names)
        left = f"{len(sound)} of {size} servers" if size > 1 else "one server"
        one = len(names) in (1, len(parts.all))
        ends = "has {}, and stops" if one else "have {}, and stop"
        yield Need(sound, f"{who} {ends.format(left)} if one fails")


def _data_needs(
    nomad: NomadView, checks: Sequence[Check], bound: Collection[str], least: Least
) -> Iterator[Need]:
    """Yield a `Need` for each pinned service that would stop if it lost one more instance."""
    names = {node.id: node.name for node in nomad.nodes}
    for job in sorted(nomad.jobs, key=lambda job: job.name):
        if job.stopped or job.id not in bound or not job.desired:
            continue
        good = healthy_allocations(job, nomad.nodes, checks)
        hosts = frozenset(names[a.node_id] for a in good)
        # No service needs more than a majority, so test that before `least` reads the catalogue.
        if (
            not hosts
            or len(hosts) > majority(job.desired)
            or len(hosts) > least(job.id, job.desired)
        ):
            continue
        if len(hosts) == 1 and job.name != "monitoring":  # its data is on the servers
            yield Need(hosts, f"{job.name} has its data only on {', '.join(hosts)}")
        else:
            count = f"{len(hosts)} of {job.desired} nodes"
            yield Need(hosts, f"{job.name} runs on {count}, and stops if one fails")


def _whole_zones(
    parts: Parts, nodes: Sequence[NodeStatus], voters: Mapping[str, frozenset[str]]
) -> Iterator[str]:
    """Yield the zones with several hosts whose loss would break a quorum."""
    zones = {node.name: node.zone for node in nodes}
    sizes = Counter(zones.values())
    for zone in sorted(z for z, hosts in sizes.items() if z and hosts > 1):
        for part in parts.all:
            size = len(part.view.raft.voters) if part.view else 0
            left = [name for name in voters[part.name] if zones.get(name) != zone]
            if len(left) < majority(size):
                yield zone
                break


def _until(lost: Sequence[str], operations: Sequence[OperationLine], *, replaced: bool) -> str:
    """Describe the event that will restore failure tolerance, or return "" if none is expected.

    `replaced` means that another node will be promoted if a lost server stays down.
    """
    if going := [one for one in at_work(operations) if not one.is_task]:
        names = [f"{one.kind} {one.target}" for one in going]
        return f"{' and '.join(names)} {'is' if len(names) == 1 else 'are'} done"
    if not lost:
        return ""
    back = f"{', '.join(lost)} {'is' if len(lost) == 1 else 'are'} back"
    return f"{back}, or the robot has promoted another node" if replaced else back


def _rests(robot: RobotView | Unknown, now: float) -> bool:
    if isinstance(robot, Unknown) or not robot.leader:
        return True
    return robot.pause is not None and robot.pause.in_force(now)
