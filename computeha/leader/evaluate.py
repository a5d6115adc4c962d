"""Derives each host's `Situation` from a snapshot and the leader's memory. Pure."""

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

MISSING_SECONDS = 300.0  # a host whose firmware tests a lot of memory boots later than the others


@dataclass(frozen=True, slots=True)
class Entered:
    """When we first saw a record in its stage (`moment`), and its order (`ordered`)."""

    stage: Stage
    place: tuple[str, int]
    moment: float
    ordered: float

    @classmethod
    def of(cls, record: Record, before: Entered | None, now: float) -> Entered:
        """Update `before` with the record as seen at `now`."""
        place = record.boot_id, record.number
        if before is None or before.place != place:
            return cls(record.stage, place, now, now)
        if before.stage is record.stage:
            return before
        return replace(before, stage=record.stage, moment=now)


@dataclass(frozen=True)
class Memory:
    """The leader's state between polls. A new leader starts empty, restarting all timers.

    Tracks since when each host has been in its state, and when each record's stage and number were
    first seen. `network_states` is a cache that depends only on `basis`, which is stable for hours.
    """

    network_states: Mapping[str, NetworkState] = field(default_factory=dict)
    basis: tuple[object, ...] = ()
    host_states: Mapping[str, HostState] = field(default_factory=dict)
    entered: Mapping[str, Entered] = field(default_factory=dict)


def evaluate(
    snapshot: Snapshot, rules: Rules, memory: Memory
) -> tuple[dict[str, Situation], Memory]:
    """Return the situation of every host that needs attention, and the updated memory."""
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
    lost = dict.fromkeys(  # an ordered set: stable order and fast lookup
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
    """Return the faults attributed to each host by `blamed`. Only `hosts` can have any."""
    if not any(host in snapshot.heard and snapshot.heard[host].lease.faults for host in hosts):
        return {}
    out = {host for host, each in snapshot.records.items() if each.stage is not Stage.IN_SERVICE}
    return blamed(snapshot.heard, out, snapshot.now)


def ceph_addresses(host: str, snapshot: Snapshot, since: float) -> tuple[str, ...]:
    """Return the addresses to blocklist so that the host's VMs cannot write, or () if unusable.

    Ceph must have responded since `since`, and the host must have VMs with their disks on Ceph. No
    other host may now be using any of the addresses, or its VMs would lose their disks.
    """
    heard = snapshot.heard.get(host)
    if snapshot.blocklist.moment < since or heard is None or not heard.lease.ceph_vms:
        return ()
    wanted = heard.lease.ceph_addresses
    others = (each.lease for name, each in snapshot.heard.items() if name != host)
    taken = any(not set(wanted).isdisjoint(lease.ceph_addresses) for lease in others)
    return () if taken else wanted


def _freed(record: Record, ordered: float, snapshot: Snapshot) -> bool:
    """Return whether all blocked addresses were removed by a request made after the order."""
    freed = snapshot.blocklist.freed
    return all(freed.get(address, float("-inf")) >= ordered for address in record.blocked)


def _all_speak(snapshot: Snapshot) -> bool:
    """Return whether every server has a fresh sighting."""
    return _speaking(snapshot).keys() >= set(snapshot.observers)


def _speaking(snapshot: Snapshot) -> dict[str, Sighting]:
    """Return the fresh sightings, by server."""
    since = snapshot.now - SIGHTING_SECONDS
    return {name: each.sighting for name, each in snapshot.seen.items() if each.moment >= since}


def _shut_out(record: Record, heard: Heard | None, snapshot: Snapshot) -> tuple[str, ...]:
    """Return the host's addresses that Ceph blocklists although its record lists none.

    This happens after restoring an old backup, or when a new host has a dead host's address.
    """
    if heard is None or record.blocked or not snapshot.blocklist.addresses:
        return ()
    return tuple(snapshot.blocklist.addresses.intersection(heard.lease.ceph_addresses))


def in_question(snapshot: Snapshot, network_states: Mapping[str, NetworkState]) -> list[str]:
    """Return all hosts except those in service, on time, and healthy by every account."""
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
    """Return whether the host counts towards the storm limits.

    Hosts that compute HA leaves alone, and those fenced some time ago, do not count.
    """
    heard = snapshot.heard.get(record.node)
    if record.node in snapshot.away or heard is None:
        return False
    if record.stage in SHUT:
        ago = snapshot.at - record.at
        if ago < 0:  # the clock was set back: count from when we first saw the record
            ago = snapshot.now - entered.moment
        return ago < rules.limits.window and not record.manual
    if found.well and snapshot.now - heard.moment >= rules.limits.window:
        return False  # its computeha was stopped
    being_opened = record.stage is Stage.UNFENCING  # such a host is silent or fenced at first
    if not being_opened and (heard.is_late(snapshot.now) or heard.lease.phase is not Phase.OPEN):
        return True
    return found.action in (Action.FENCE, Action.MIGRATE)


def _basis(snapshot: Snapshot) -> tuple[object, ...]:
    """Return the cache key of the network states: everything that they depend on."""
    since = snapshot.now - SIGHTING_SECONDS
    seen = tuple(
        (each.sighting.own, each.alive, each.failed, each.moment >= since)
        for each in snapshot.seen.values()
    )
    return snapshot.observers, seen


def links_of(
    host: str, snapshot: Snapshot, network_states: Mapping[str, NetworkState]
) -> tuple[LinkState, ...]:
    """Return the host's link state on every network, in the order of the matrix."""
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
    """Return why the host counts as down on every network regardless of gossip, or ""."""
    if _found_off(snapshot.readings.get(host), heard):
        return "its BMC reports power off"
    if _has_fallen_silent(heard, snapshot, networks):
        return "its lease has expired, so it has killed its VMs"
    if _is_missing(host, heard, snapshot, networks):
        return "no server has seen it since they started, and it sends no heartbeat"
    return ""


def _uplink(host: str, snapshot: Snapshot) -> str:
    """Return `Lease.uplink`, ignoring a reported link loss once the lease is stale."""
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
    """Derive the host's state from its links and faults.

    The state dates from `since`, unless the verdict is the same as `before`.
    """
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
    """Describe the networks that are not up, grouping those with the same reason."""
    places: dict[str, list[str]] = {}
    for name, each in zip(matrix.networks, link_states, strict=True):
        if each.link is not Link.UP:
            places.setdefault(each.why, []).append(name)
    everywhere = len(places) == 1 and all(each.link is not Link.UP for each in link_states)
    told = (why if everywhere else f"{', '.join(names)}: {why}" for why, names in places.items())
    return "; ".join(told)


def _has_fallen_silent(heard: Heard, snapshot: Snapshot, networks: Iterable[str]) -> bool:
    """Return whether the lease of an open, armed, self-fencing host has run out for certain.

    Gossip may continue while no server accepts its renewals, for example if its token is gone.
    """
    lease = heard.lease
    if not lease.armed or lease.isolation is not Isolation.FENCE or lease.phase is not Phase.OPEN:
        return False
    return snapshot.now - heard.moment >= lease.times.silence and _all_read(snapshot, networks)


def _is_missing(
    host: str, heard: Heard, snapshot: Snapshot, networks: Mapping[str, NetworkState]
) -> bool:
    """Return whether the host never came back after a site-wide power cut.

    Gossip does not report such a host as failed, because the others have forgotten it. They do
    still know a host that left gracefully.
    """
    if snapshot.now - heard.moment < MISSING_SECONDS or not _all_read(snapshot, networks):
        return False
    said = _speaking(snapshot).values()
    met = any(host in members for each in said for members in each.members.values())
    return all(each.sound for each in networks.values()) and not met


def _all_read(snapshot: Snapshot, networks: Iterable[str]) -> bool:
    """Return whether all networks' leases were read recently; a host may renew on any."""
    since = snapshot.now - READ_SECONDS
    return all(snapshot.read.get(name, float("-inf")) >= since for name in networks)


def began(host: str, snapshot: Snapshot) -> float:
    """Return the time from which a new verdict on the host counts.

    A host is off before its BMC reports it, so the verdict is backdated, but only to when all hosts
    that lost power with it would be overdue too, even one that had just renewed. By then we know
    how many have failed.
    """
    heard = snapshot.heard.get(host)
    if heard is None or not _found_off(snapshot.readings.get(host), heard):
        return snapshot.now
    return min(snapshot.now, heard.moment + POLL_SECONDS + LATE_SECONDS)


def _found_off(reading: Reading | None, heard: Heard | None) -> bool:
    """Return whether the host's own BMC reported power off after its last heartbeat."""
    if reading is None or heard is None or not reading.own or reading.power is not Power.OFF:
        return False
    return reading.moment > heard.moment
