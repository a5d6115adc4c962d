"""All that is known when the leader decides: of one host, and of all. Pure.

Above all whether the VMs of a host are proven dead; that it is silent is no proof. Each proof is
bound to the order that was given: a statement from before it proves nothing.

`cannot_write` shows less: VMs with all their disks on Ceph may start elsewhere, though they may
still run where they were.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from itertools import islice

from computeha.config import Action, Limits
from computeha.fencing import LASTING_SECONDS, Blocklist, Power, Reading
from computeha.leader.network_state import Heard, ObservedSighting
from computeha.model import Isolation, Lease, Link, Phase, Record, Stage, Times

SHUT = (Stage.FENCING, Stage.EVACUATING, Stage.FENCED)  # no VM may run on the host
NAMED = 3  # of thousands, the first ones tell enough
READ_SECONDS = 2.0  # how old a look at a network's leases may be
RENEW_SECONDS = 3600.0  # ... unless it is put there again
SLACK_SECONDS = 600.0  # the clocks of Ceph's monitors are not ours


@dataclass(frozen=True, slots=True)
class Evidence:
    """What is known of a host since `ordered`, when we first saw the order written.

    `read` are the moments when the leases of each network were last read whole.
    """

    ordered: float
    heard: Heard | None
    reading: Reading | None
    read: Collection[float]
    blocklist: Blocklist = field(default_factory=Blocklist)

    @property
    def lease(self) -> Lease | None:
        """What the host said last."""
        return self.heard.lease if self.heard else None


def proof(record: Record, evidence: Evidence, times: Times, now: float) -> str:
    """How it is shown that all that ran before `record`'s order is dead; "" when it is not."""
    for shows in (is_confirmed, says_so, has_rebooted, is_off, was_reset):
        if found := shows(record, evidence, times, now):
            return found
    return ""


def is_confirmed(record: Record, evidence: Evidence, times: Times, now: float) -> str:
    """A person has looked: the only way out when no machine is left that could tell."""
    return f"{record.confirmed} has confirmed that the host is dead" if record.confirmed else ""


def says_so(record: Record, evidence: Evidence, times: Times, now: float) -> str:
    """The host has obeyed this order: it stays fenced until a later one opens it."""
    lease = evidence.lease
    if lease is None or lease.boot_id != record.boot_id or lease.phase is not Phase.FENCED:
        return ""
    return "the host has confirmed that it killed them" if lease.number >= record.number else ""


def has_rebooted(record: Record, evidence: Evidence, times: Times, now: float) -> str:
    """No VM outlives a boot, and none starts in a new one before it is opened."""
    lease = evidence.lease
    if lease is None or lease.boot_id <= record.boot_id or lease.phase is not Phase.FENCED:
        return ""
    return "the host has rebooted"


def is_off(record: Record, evidence: Evidence, times: Times, now: float) -> str:
    """Its own BMC was asked after the order was given. One that does not answer says nothing."""
    reading = evidence.reading
    if reading is None or not reading.own or reading.moment < evidence.ordered:
        return ""
    return "its BMC reports power off" if reading.power is Power.OFF else ""


def was_reset(record: Record, evidence: Evidence, times: Times, now: float) -> str:
    """It promised to kill them when it is not heard, and its watchdog stands in for it.

    It may have renewed on any network, so all of them have to be read.
    """
    if evidence.heard is None:
        return ""
    lease, silent = evidence.heard.lease, now - evidence.heard.moment
    if lease.boot_id != record.boot_id or not lease.armed or lease.isolation is not Isolation.FENCE:
        return ""
    if not evidence.read or now - min(evidence.read) > READ_SECONDS:
        return ""
    if silent < max(lease.times.silence, times.silence):
        return ""
    return f"silent for {silent:.0f} s: its watchdog has reset it"


def cannot_write(record: Record, evidence: Evidence, now: float) -> str:
    """Ceph refuses whatever the VMs of the host may still write to it, "" when that is not shown.

    They reach it from an address that they had when they started: all of this boot have to be shut
    out. An entry that is about to end, or that somebody has removed, shows nothing.
    """
    lease, blocklist = evidence.lease, evidence.blocklist
    if not record.blocked or lease is None or lease.boot_id != record.boot_id:
        return ""
    if not lease.ceph_addresses or not set(lease.ceph_addresses).issubset(record.blocked):
        return ""
    for address in record.blocked:
        told = blocklist.refused.get(address, float("-inf"))
        lasts = told + LASTING_SECONDS - SLACK_SECONDS
        if address not in blocklist.addresses or told < evidence.ordered or now >= lasts:
            return ""
    return f"Ceph blocklists their writes (from {', '.join(record.blocked)})"


@dataclass(frozen=True, slots=True)
class HostState:
    """What follows for a host from its networks; `since` when it has been so on our clock.

    `blind`: on one of them nothing is known of any host. `uplink_cut`: the guests' own NIC has no
    link. `faults`: those that it reports and is to blame for. Without an `action` they only drain
    the host, which does not count as lost then.
    """

    action: Action
    why: str
    certain: bool
    since: float
    links: tuple[Link, ...]
    blind: bool = False
    uplink_cut: bool = False
    faults: tuple[str, ...] = ()

    @property
    def well(self) -> bool:
        """It is up on every network, and its guests work and can be reached."""
        useless = self.uplink_cut or (bool(self.faults) and self.action is not Action.NONE)
        return not useless and all(link is Link.UP for link in self.links)


@dataclass(frozen=True, slots=True)
class Asked:
    """What an operator asks for: to fence a host, or to open one that waits for a person.

    `dead`: he has made sure himself that it is dead, like when it burned down.
    """

    fence: bool
    by: str
    dead: bool = False


@dataclass(frozen=True, slots=True)
class Situation:
    """All that is known of one host now."""

    record: Record
    host_state: HostState
    entered: float
    """When we first saw the record in its stage."""
    heard: Heard | None = None
    proof: str = ""
    """How it is shown that its VMs are dead, see `proof`; "" when it is not."""
    lost: bool = False
    """It counts when we ask how much is lost at once."""
    storm: str = ""
    """Why hands are off since so much is lost, "" when they are not."""
    evacuated: bool = False
    """Nova has nothing left to do for this record's stage."""
    unplaced: bool = False
    """Of its VMs only those are left that no other host takes: they need this one."""
    away: bool = False
    """It is in maintenance, or all of it is paused."""
    asked: Asked | None = None
    ordered: float = 0.0
    """When we first saw its order."""
    cut_off: str = ""
    """How it is shown that its VMs cannot write to Ceph, see `cannot_write`."""
    ceph_addresses: tuple[str, ...] = ()
    """What Ceph would have to refuse for that; empty while it does not answer."""
    freed: bool = False
    """Ceph has taken all addresses of the record off its list, as it was told."""
    shut_out: tuple[str, ...] = ()
    """Addresses of the host that Ceph refuses, and nobody has written down why."""
    spared: bool = False
    """The host may be restarted: nothing else is lost, and every server speaks."""

    @property
    def lease(self) -> Lease | None:
        """What the host said last."""
        return self.heard.lease if self.heard else None

    @property
    def hands_off(self) -> str:
        """Why nothing is done that nobody can take back, "" when it may be."""
        rests = self.away and not self.record.manual
        return self.storm or ("it is in maintenance, or compute HA is paused" if rests else "")

    def is_late(self, now: float) -> bool:
        """Whether the host's heartbeat is overdue."""
        return self.heard is not None and self.heard.is_late(now)

    def is_silent(self, now: float) -> bool:
        """Whether the host is down on every network and sends no heartbeat."""
        return self.is_late(now) and all(link is Link.DOWN for link in self.host_state.links)

    @property
    def is_drained(self) -> bool:
        """Its VMs are live-migrated although they still work, so nothing is urgent."""
        return self.record.stage is Stage.MIGRATING and self.host_state.well

    @property
    def waits_for_us(self) -> bool:
        """The host keeps itself fenced: only we can open it."""
        return self.lease is not None and self.lease.phase is Phase.FENCED

    @property
    def started_anew(self) -> bool:
        """It was, since the order, and has not been opened: nothing from before can write."""
        lease = self.lease
        fenced = lease is not None and lease.phase is Phase.FENCED
        return fenced and lease is not None and lease.boot_id > self.record.boot_id

    @property
    def fell_again(self) -> bool:
        """It was opened and has fenced itself since, or was started anew."""
        record, lease = self.record, self.lease
        if lease is None or lease.phase is not Phase.FENCED:
            return False
        return lease.boot_id > record.boot_id or lease.number >= record.number

    @property
    def is_back(self) -> bool:
        """It was fenced while nobody heard it, and has gone on all the time."""
        heard = self.heard
        if not self.record.unheard or heard is None or heard.moment <= self.entered:
            return False
        return heard.lease.phase is Phase.OPEN and heard.lease.boot_id == self.record.boot_id

    @property
    def is_outdated(self) -> bool:
        """The host is open by a later order than ours: our record comes from a backup.

        What it wants done was done long ago, and would now start VMs twice.
        """
        record, lease = self.record, self.lease
        if lease is None or lease.phase is not Phase.OPEN:
            return False
        obeyed, ordered = (lease.boot_id, lease.number), (record.boot_id, record.number)
        return record.stage in SHUT and obeyed >= ordered


def storm(host: str, lost: Collection[str], total: int, limits: Limits) -> str:
    """Why nothing may be done about `host`, "" when it may. `lost` are all that are lost now."""
    count = len(lost) + (host not in lost)
    if count <= limits.of(total) and 100 * count <= limits.percent * total:
        return ""
    named = list(islice((other for other in lost if other != host), NAMED))
    more = [f"{count - 1 - len(named)} more"] if count - 1 > len(named) else []
    others = ", ".join([*sorted(named), *more]) or "no other"
    return f"{count} of {total} hosts are down (with {others}): fencing is suspended"


@dataclass(frozen=True)
class Site:
    """Who there is: compute hosts, observers (the servers), and hosts in maintenance."""

    hosts: tuple[str, ...]
    observers: tuple[str, ...]
    away: frozenset[str] = frozenset()


@dataclass(frozen=True)
class Snapshot:
    """What is known at `now`, of our clock; `at` is the time for people.

    `read`: when the leases of each network were read whole. `evacuated`: hosts for which Nova has
    nothing left to do. `unplaced`: those whose VMs no other host takes. `away`: hosts in
    maintenance. `blocklist`: what Ceph said last.
    """

    now: float
    at: float
    hosts: tuple[str, ...]
    observers: tuple[str, ...]
    records: Mapping[str, Record]
    heard: Mapping[str, Heard]
    seen: Mapping[str, ObservedSighting]
    read: Mapping[str, float]
    readings: Mapping[str, Reading] = field(default_factory=dict)
    evacuated: frozenset[str] = frozenset()
    unplaced: frozenset[str] = frozenset()
    away: frozenset[str] = frozenset()
    asked: Mapping[str, Asked] = field(default_factory=dict)
    blocklist: Blocklist = field(default_factory=Blocklist)
