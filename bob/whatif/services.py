"""Predicts a failure's effect on services and Ceph, and the robot's response. No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace

from bob.clients.api import majority
from bob.clients.nomad.state import Reservations
from bob.members.duties.quorum import QuorumKeeper
from bob.operations.duty import Memory, Submit
from bob.services.catalogue import own_catalogue
from bob.services.places import may_hold
from bob.services.specs import parse_spec
from bob.state.view import ClusterView
from bob.storage import capacity, report
from bob.whatif.scenario import MGMT, Scenario
from inventory import NetworkName

MOVES, DEGRADED, INTERRUPTED, STOPS = "moves", "degraded", "interrupted", "stops"
LATER_SECONDS = 60.0


@dataclass(frozen=True)
class ServiceFate:
    """The predicted effect on one service.

    `outcome` is moves, degraded, interrupted or stops. `to` lists the likely new hosts.
    """

    name: str
    outcome: str
    to: list[str]
    detail: str


def fates(after: ClusterView, scenario: Scenario, reserved: Reservations) -> Iterator[ServiceFate]:
    """Yield the outcome for each service that loses an instance.

    Nomad is modeled as choosing the emptiest host with room. Its placement order is undefined, so
    single-instance services are assumed to come last.
    """
    catalogue = own_catalogue().extended(after.catalogue)
    names, cut = {node.id: name for name, node in after.nodes.items()}, scenario.cut(MGMT)
    places = {
        job.id: [names[a.node_id] for a in job.allocations if a.running and a.node_id in names]
        for job in after.jobs.values()
        if job.type == "service" and not job.stopped
    }
    busy = Counter(host for hosts in places.values() for host in hosts)
    room = {names[node]: free for node, free in reserved.free.items() if node in names}
    for name, hosts in sorted(places.items(), key=lambda each: (len(each[1]) == 1, each[0])):
        if not (lost := sum(host in cut for host in hosts)):
            continue
        service = catalogue.service(name) if name in catalogue.names() else None
        pinned = parse_spec(after.services[name]).nodes if name in after.services else ()
        stays = bool(service and service.stays and pinned)
        usable = may_hold(after, service.driver if service else None) if after.nomad.leader else ()
        free = [host for host in usable if host not in hosts and (not stays or host in pinned)]
        needs = reserved.needs.get(name, Counter())
        to = sorted((h for h in free if needs <= room.get(h, needs)), key=busy.__getitem__)[:lost]
        room |= {host: room[host] - needs for host in to if host in room}
        busy.update(to)
        wanted = after.jobs[name].desired
        left = sum(map(after.alive, hosts))
        detail = f"instances left: {left} of {wanted}" + "; no host has room" * bool(
            free and not to
        )
        if left + len(to) < (service.least(wanted) if service and stays else 1):
            yield ServiceFate(name, STOPS, to, detail + ", which is no quorum" * bool(left))
        elif not left:
            yield ServiceFate(name, INTERRUPTED, to, "it is down until then")
        else:
            yield ServiceFate(name, MOVES if len(to) == lost else DEGRADED, to, detail)


def storage(after: ClusterView, scenario: Scenario) -> ServiceFate | None:
    """Return the outcome for Ceph, or None if it loses no OSD or monitor."""
    ceph = report.of_view(after)
    cut = scenario.cut(NetworkName.STORAGE if NetworkName.STORAGE in after.members else MGMT)
    lost = [each for each in ceph.disks if each.node in cut and each.taken]
    if not lost and cut.isdisjoint(ceph.mons):
        return None
    if len(set(ceph.quorum) - cut) < majority(len(ceph.mons)):
        return ServiceFate("ceph", STOPS, [], "its monitors have no quorum")
    if cut.intersection(ceph.needed) or len({each.domain for each in lost}) > 1:
        return ServiceFate("ceph", STOPS, [], "some data has too few replicas to be used")
    fill = report.fill_without(ceph, [each.id for each in lost])
    detail = "one replica fewer until the host is back" if lost else "one monitor fewer"
    if lost and fill is not None and fill < capacity.BACKFILL_FULL:
        detail = f"it restores the replicas on other hosts, which become {fill:.0%} full"
    return ServiceFate("ceph", DEGRADED, [], detail)


def robot(after: ClusterView, scenario: Scenario, *, paused: bool) -> Iterator[str]:
    """Describe what the robot would do about lost servers after their grace period."""
    if leaderless := [name for name, quorum in after.quorums.items() if not quorum.leader]:
        yield f"No quorum is left in {', '.join(leaderless)}, so no server can be replaced."
    elif paused:
        yield "The robot is paused, and repairs nothing."
    elif lost := sorted(scenario.hosts.intersection(after.servers)):
        keeper, grace, view = QuorumKeeper(), after.cluster.server_grace, replace(after, held={})
        memory: Memory = {}
        keeper.decide(view, 0.0, memory)
        match keeper.decide(view, grace + LATER_SECONDS, memory):
            case [Submit(request), *_]:
                by = f" by {request.params['by']}" if "by" in request.params else ""
                yield f"After {grace} s the robot runs {request.kind} {request.target}{by}."
            case _:
                yield f"The servers keep their quorum, but no node can replace {', '.join(lost)}."
