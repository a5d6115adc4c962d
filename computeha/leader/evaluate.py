"""From everything that was read, and what was remembered, to one case for each host. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from computeha.config import Action, Matrix, Rules
from computeha.fencing import Power, Reading
from computeha.leader.host_faults import blamed, with_faults
from computeha.leader.network_state import (
    LATE_SECONDS,
    LEASE_SECONDS,
    POLL_SECONDS,
    SIGHTING_SECONDS,
    Heard,
    LinkState,
    NetworkState,
    link_state,
    network_state,
)
from computeha.leader.situation import (
    READ_SECONDS,
    SHUT,
    Evidence,
    HostState,
    Situation,
    Snapshot,
    cannot_write,
    proof,
    storm,
)
from computeha.model import UPLINK_CUT, Isolation, Link, Phase, Record, Sighting, Stage

MISSING_SECONDS = 300.0  # others boot faster than one whose firmware looks at much memory


@dataclass(frozen=True, slots=True)
class Entered:
    """When we first saw a record in its stage (`moment`), and its order (`ordered`)."""

    stage: Stage
    place: tuple[str, int]
    moment: float
    ordered: float

    @classmethod
    def of(cls, record: Record, before: Entered | None, now: float) -> Entered:
        """What follows `before` when the record is seen `now`."""
        place = record.boot_id, record.number
        if before is None or before.place != place:
            return cls(record.stage, place, now, now)
        if before.stage is record.stage:
            return before
        return replace(before, stage=record.stage, moment=now)


@dataclass(frozen=True)
class Memory:
    """What one leader remembers from look to look: since when each host is judged as it is, and
    when it saw each record's stage and number first. Lost with the lead: then all counts anew.

    `pools` follow from `basis` alone, which stays the same for hours."""

    network_states: Mapping[str, NetworkState] = field(default_factory=dict)
    basis: tuple[object, ...] = ()
    host_states: Mapping[str, HostState] = field(default_factory=dict)
    entered: Mapping[str, Entered] = field(default_factory=dict)


def evaluate(
    snapshot: Snapshot, rules: Rules, memory: Memory
) -> tuple[dict[str, Situation], Memory]:
    """The case of every host that needs a second look, and what to remember."""
    network_states, basis = memory.network_states, _basis(snapshot)
    if basis != memory.basis:
        seen = tuple(snapshot.seen.values())
        network_states = {
            name: network_state(name, seen, snapshot.observers, snapshot.now)
            for name in rules.matrix.networks
        }
    records, host_states, entered = {}, {}, {}
    hosts = in_question(snapshot, network_states)
    faults = _faults(hosts, snapshot)
    for host in hosts:
        record = records[host] = snapshot.records.get(host) or Record(host)
        link_states = links_of(host, snapshot, network_states)
        since = began(host, snapshot)
        host_states[host] = host_state(
            link_states,
            rules.matrix,
            since,
            memory.host_states.get(host),
            _uplink(host, snapshot),
            faults.get(host, ()),
        )
        entered[host] = Entered.of(record, memory.entered.get(host), snapshot.now)
    lost = dict.fromkeys(  # in an order that stays the same, and quick to look into
        host
        for host in sorted(records)
        if is_lost(records[host], snapshot, host_states[host], rules, entered[host])
    )
    read = tuple(snapshot.read.get(name, float("-inf")) for name in rules.matrix.networks)
    situations = {}
    for host, record in records.items():
        heard, reading = snapshot.heard.get(host), snapshot.readings.get(host)
        evidence = Evidence(entered[host].ordered, heard, reading, read, snapshot.blocklist)
        situations[host] = Situation(
            record=record,
            host_state=host_states[host],
            entered=entered[host].moment,
            heard=heard,
            proof=proof(record, evidence, rules.times, snapshot.now),
            lost=host in lost,
            storm=storm(host, lost, len(snapshot.hosts), rules.limits),
            evacuated=host in snapshot.evacuated,
            unplaced=host in snapshot.unplaced,
            away=host in snapshot.away,
            asked=snapshot.asked.get(host),
            ordered=entered[host].ordered,
            cut_off=cannot_write(record, evidence, snapshot.now),
            ceph_addresses=ceph_addresses(host, snapshot, entered[host].moment),
            freed=bool(record.blocked) and _freed(record, entered[host].ordered, snapshot),
            shut_out=_shut_out(record, heard, snapshot),
            spared=bool(record.blocked) and lost.keys() <= {host} and _all_speak(snapshot),
        )
    return situations, Memory(network_states, basis, host_states, entered)


def _faults(hosts: Iterable[str], snapshot: Snapshot) -> Mapping[str, tuple[str, ...]]:
    """See `blamed`. Only `hosts` can have any."""
    if not any(host in snapshot.heard and snapshot.heard[host].lease.faults for host in hosts):
        return {}
    out = {host for host, each in snapshot.records.items() if each.stage is not Stage.IN_SERVICE}
    return blamed(snapshot.heard, out, snapshot.now)


def ceph_addresses(host: str, snapshot: Snapshot, since: float) -> tuple[str, ...]:
    """What Ceph would have to refuse so that no VM of the host can write; () when it cannot help.

    It has to answer (since `since`), the VMs have to have their disks there, and nobody else may
    use the address by now: his VMs would lose their disks.
    """
    heard = snapshot.heard.get(host)
    if snapshot.blocklist.moment < since or heard is None or not heard.lease.ceph_vms:
        return ()
    wanted = heard.lease.ceph_addresses
    others = (each.lease for name, each in snapshot.heard.items() if name != host)
    taken = any(not set(wanted).isdisjoint(lease.ceph_addresses) for lease in others)
    return () if taken else wanted


def _freed(record: Record, ordered: float, snapshot: Snapshot) -> bool:
    """Ceph was told so after the order, and has none of the addresses on its list any more."""
    freed = snapshot.blocklist.freed
    return all(freed.get(address, float("-inf")) >= ordered for address in record.blocked)


def _all_speak(snapshot: Snapshot) -> bool:
    """Every server has said something just now."""
    return _speaking(snapshot).keys() >= set(snapshot.observers)


def _speaking(snapshot: Snapshot) -> dict[str, Sighting]:
    """What each server has said just now."""
    since = snapshot.now - SIGHTING_SECONDS
    return {name: each.sighting for name, each in snapshot.seen.items() if each.moment >= since}


def _shut_out(record: Record, heard: Heard | None, snapshot: Snapshot) -> tuple[str, ...]:
    """Like after an old backup was put back, or when a new host has the address of a dead one."""
    if heard is None or record.blocked or not snapshot.blocklist.addresses:
        return ()
    return tuple(snapshot.blocklist.addresses.intersection(heard.lease.ceph_addresses))


def in_question(snapshot: Snapshot, network_states: Mapping[str, NetworkState]) -> list[str]:
    """All hosts but those that are in service, were heard just now, and are well for everybody."""
    calm = frozenset(snapshot.hosts).intersection(*(each.alive for each in network_states.values()))
    calm -= snapshot.asked.keys() | {
        host
        for host, record in snapshot.records.items()
        if record.stage is not Stage.IN_SERVICE or record.held
    }
    since, heard = snapshot.now - LATE_SECONDS, snapshot.heard
    return [
        host
        for host in snapshot.hosts
        if host not in calm
        or (last := heard.get(host)) is None
        or not last.calm
        or last.moment < since
    ]


def is_lost(
    record: Record, snapshot: Snapshot, found: HostState, rules: Rules, entered: Entered
) -> bool:
    """Whether the host counts when we ask how much is lost at once.

    Not one that nobody wants to help, and not one that was dealt with some time ago.
    """
    heard = snapshot.heard.get(record.node)
    if record.node in snapshot.away or heard is None:
        return False
    if record.stage in SHUT:
        ago = snapshot.at - record.at
        if ago < 0:  # a clock was set since: from when we saw it on
            ago = snapshot.now - entered.moment
        return ago < rules.limits.window and not record.manual
    if found.well and snapshot.now - heard.moment >= rules.limits.window:
        return False  # somebody has stopped its computeha
    being_opened = record.stage is Stage.UNFENCING  # such a host is silent or fenced at first
    if not being_opened and (heard.is_late(snapshot.now) or heard.lease.phase is not Phase.OPEN):
        return True
    return found.action in (Action.FENCE, Action.MIGRATE)


def _basis(snapshot: Snapshot) -> tuple[object, ...]:
    """All that the pools depend on."""
    since = snapshot.now - SIGHTING_SECONDS
    seen = tuple(
        (each.sighting.own, each.alive, each.failed, each.moment >= since)
        for each in snapshot.seen.values()
    )
    return snapshot.observers, seen


def links_of(
    host: str, snapshot: Snapshot, network_states: Mapping[str, NetworkState]
) -> tuple[LinkState, ...]:
    """A host on every network, in the order of the matrix."""
    heard = snapshot.heard.get(host)
    if heard is not None and (why := _gone(host, heard, snapshot, network_states)):
        return (LinkState(Link.DOWN, why, certain=True),) * len(network_states)
    links = tuple(
        link_state(host, name, found, heard, snapshot.now) for name, found in network_states.items()
    )
    # A lease that reports no link at all can only have arrived after one came back.
    outdated = all(each.certain for each in links)
    return tuple(replace(each, certain=False) for each in links) if outdated else links


def _gone(host: str, heard: Heard, snapshot: Snapshot, networks: Mapping[str, NetworkState]) -> str:
    """Why a host is down on every network, whatever gossip says of it; "" when it need not be."""
    if _found_off(snapshot.readings.get(host), heard):
        return "its BMC reports power off"
    if _has_fallen_silent(heard, snapshot, networks):
        return "its lease has expired, so it has killed its VMs"
    if _is_missing(host, heard, snapshot, networks):
        return "no server has seen it since they started, and it sends no heartbeat"
    return ""


def _uplink(host: str, snapshot: Snapshot) -> str:
    """See `Lease.uplink`. That a NIC is cut counts only while the host keeps saying so."""
    heard = snapshot.heard.get(host)
    if heard is None:
        return ""
    stale = heard.lease.uplink == UPLINK_CUT and snapshot.now - heard.moment > LEASE_SECONDS
    return "" if stale else heard.lease.uplink


def host_state(
    link_states: tuple[LinkState, ...],
    matrix: Matrix,
    since: float,
    before: HostState | None,
    uplink: str = "",
    faults: tuple[str, ...] = (),
) -> HostState:
    """What follows from networks and faults: since `since`, if it was not the same `before`."""
    links = tuple(each.link for each in link_states)
    action = matrix.action(dict(zip(matrix.networks, links, strict=True)), uplink)
    telling = [each for each in link_states if each.link is not Link.UP]
    blind, cut = any(each.blind for each in link_states), uplink == UPLINK_CUT
    reasons = (_why(link_states, matrix), "its VM NIC has no link" if cut else "")
    state = HostState(
        action=action,
        why="; ".join(filter(None, reasons)) or "all its networks are up",
        certain=all(each.certain for each in telling) and not cut,
        since=since,
        links=links,
        blind=blind,
        uplink_cut=cut,
    )
    state = with_faults(state, faults)
    if before is not None and _verdict(before) == _verdict(state):
        return replace(state, since=before.since)
    return state


def _verdict(state: HostState) -> tuple[object, ...]:
    return state.action, state.links, state.blind, state.uplink_cut, bool(state.faults)


def _why(link_states: tuple[LinkState, ...], matrix: Matrix) -> str:
    """What is said of each network that is not up; the same thing of several is said once."""
    places: dict[str, list[str]] = {}
    for name, each in zip(matrix.networks, link_states, strict=True):
        if each.link is not Link.UP:
            places.setdefault(each.why, []).append(name)
    everywhere = len(places) == 1 and all(each.link is not Link.UP for each in link_states)
    told = (why if everywhere else f"{', '.join(names)}: {why}" for why, names in places.items())
    return "; ".join(told)


def _has_fallen_silent(heard: Heard, snapshot: Snapshot, networks: Iterable[str]) -> bool:
    """Gossip may go on while no server takes its leases, like when its token is gone."""
    lease = heard.lease
    if not lease.armed or lease.isolation is not Isolation.FENCE or lease.phase is not Phase.OPEN:
        return False
    return snapshot.now - heard.moment >= lease.times.silence and _all_read(snapshot, networks)


def _is_missing(
    host: str, heard: Heard, snapshot: Snapshot, networks: Mapping[str, NetworkState]
) -> bool:
    """After a power cut of all hosts gossip does not count one that never returns as failed: the
    others have forgotten it. One that has left in order they still know."""
    if snapshot.now - heard.moment < MISSING_SECONDS or not _all_read(snapshot, networks):
        return False
    said = _speaking(snapshot).values()
    met = any(host in members for each in said for members in each.members.values())
    return all(each.sound for each in networks.values()) and not met


def _all_read(snapshot: Snapshot, networks: Iterable[str]) -> bool:
    """A host may have renewed its lease on any network."""
    since = snapshot.now - READ_SECONDS
    return all(snapshot.read.get(name, float("-inf")) >= since for name in networks)


def began(host: str, snapshot: Snapshot) -> float:
    """When a judgement that is new began to hold.

    A host that is off was so before its BMC said it. It counts from when all that lost their power
    with it are late, too, had one of them been heard a moment before: then we know how many.
    """
    heard = snapshot.heard.get(host)
    if heard is None or not _found_off(snapshot.readings.get(host), heard):
        return snapshot.now
    return min(snapshot.now, heard.moment + POLL_SECONDS + LATE_SECONDS)


def _found_off(reading: Reading | None, heard: Heard | None) -> bool:
    """Read after the host was heard last: it can say nothing against it any more."""
    if reading is None or heard is None or not reading.own or reading.power is not Power.OFF:
        return False
    return reading.moment > heard.moment
