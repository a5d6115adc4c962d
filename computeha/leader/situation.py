"""The inputs to the leader's decisions, including the proofs of fencing. Pure.

Silence alone does not prove that a host's VMs are dead. Each proof is bound to the order that was
given: evidence from before the order proves nothing.

`cannot_write` is weaker: VMs with all their disks on Ceph may start elsewhere, although the old
copies may still be running.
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
NAMED = 3  # hosts named in a storm message; there may be thousands
READ_SECONDS = 2.0  # maximum age of a read of a network's leases
RENEW_SECONDS = 3600.0  # between renewals of a blocklist entry, which would otherwise expire
SLACK_SECONDS = 600.0  # margin for clock skew between us and Ceph's monitors


@dataclass(frozen=True, slots=True)
class Evidence:
    """The evidence about a host. `ordered` is when we first saw its order stored.

    `read` has the time of the last complete read of each network's leases.
    """

    ordered: float
    heard: Heard | None
    reading: Reading | None
    read: Collection[float]
    blocklist: Blocklist = field(default_factory=Blocklist)

    @property
    def lease(self) -> Lease | None:
        """The host's newest lease."""
        return self.heard.lease if self.heard else None


def proof(record: Record, evidence: Evidence, times: Times, now: float) -> str:
    """Return the proof that all VMs running before `record`'s order are dead, or ""."""
    for shows in (is_confirmed, says_so, has_rebooted, is_off, was_reset):
        if found := shows(record, evidence, times, now):
            return found
    return ""


def is_confirmed(record: Record, evidence: Evidence, times: Times, now: float) -> str:
    """Prove by an operator's confirmation, the last resort when no device can report."""
    return f"{record.confirmed} has confirmed that the host is dead" if record.confirmed else ""


def says_so(record: Record, evidence: Evidence, times: Times, now: float) -> str:
    """Prove by the host having obeyed this order; it stays fenced until a later one."""
    lease = evidence.lease
    if lease is None or lease.boot_id != record.boot_id or lease.phase is not Phase.FENCED:
        return ""
    return "the host has confirmed that it killed them" if lease.number >= record.number else ""


def has_rebooted(record: Record, evidence: Evidence, times: Times, now: float) -> str:
    """Prove by a reboot: no VM survives one, and none starts until the host is unfenced."""
    lease = evidence.lease
    if lease is None or lease.boot_id <= record.boot_id or lease.phase is not Phase.FENCED:
        return ""
    return "the host has rebooted"


def is_off(record: Record, evidence: Evidence, times: Times, now: float) -> str:
    """Prove by the host's own BMC reporting power off to a query sent after the order.

    An unresponsive BMC proves nothing.
    """
    reading = evidence.reading
    if reading is None or not reading.own or reading.moment < evidence.ordered:
        return ""
    return "its BMC reports power off" if reading.power is Power.OFF else ""


def was_reset(record: Record, evidence: Evidence, times: Times, now: float) -> str:
    """Prove by lease expiry: the host promised to self-fence, backed by its watchdog.

    The host may have renewed on any network, so all of them must have been read recently.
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
    """Return the proof that Ceph rejects all writes from the host's VMs, or "".

    A VM keeps using the source address that it started with, so every address of this boot must be
    blocklisted. An entry that is about to expire or has been removed proves nothing.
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
    """The verdict on a host's networks and faults, and `since` when it has held on our clock.

    - `blind`: on at least one network, nothing is known about any host.
    - `uplink_cut`: the guests' dedicated NIC has no link.
    - `faults`: reported faults that are specific to this host. Without an `action` they only drain
      the host, which then does not count as lost.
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
        """Whether the host is up on every network and its guests work and are reachable."""
        useless = self.uplink_cut or (bool(self.faults) and self.action is not Action.NONE)
        return not useless and all(link is Link.UP for link in self.links)


@dataclass(frozen=True, slots=True)
class Asked:
    """An operator's request to fence a host, or to unfence one that is waiting for that.

    `dead`: the operator has verified that the host is dead, for example after a fire.
    """

    fence: bool
    by: str
    dead: bool = False


@dataclass(frozen=True, slots=True)
class Situation:
    """Everything currently known about one host."""

    record: Record
    host_state: HostState
    entered: float
    """When we first saw the record in its stage."""
    heard: Heard | None = None
    proof: str = ""
    """The proof that its VMs are dead (see `proof`), or ""."""
    lost: bool = False
    """Whether the host counts towards the storm limits."""
    storm: str = ""
    """Why fencing is suspended because too many hosts are down, or ""."""
    evacuated: bool = False
    """Nova has nothing left to do for this record's stage."""
    unplaced: bool = False
    """No other host accepts any of its remaining VMs, so they need this one."""
    away: bool = False
    """The host is in maintenance, or compute HA is paused."""
    asked: Asked | None = None
    ordered: float = 0.0
    """When we first saw its order."""
    cut_off: str = ""
    """The proof that its VMs cannot write to Ceph (see `cannot_write`), or ""."""
    ceph_addresses: tuple[str, ...] = ()
    """The addresses to blocklist for that proof; empty while Ceph is unresponsive."""
    freed: bool = False
    """Ceph has removed all the record's addresses from its blocklist, as requested."""
    shut_out: tuple[str, ...] = ()
    """The host's addresses that Ceph blocklists without any record of why."""
    spared: bool = False
    """The host may be rebooted: no other host is lost, and every server is reporting."""

    @property
    def lease(self) -> Lease | None:
        """The host's newest lease."""
        return self.heard.lease if self.heard else None

    @property
    def hands_off(self) -> str:
        """Why irreversible actions are suspended, or "" if they are allowed."""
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
        """Whether its VMs are being live-migrated while still working, so without urgency."""
        return self.record.stage is Stage.MIGRATING and self.host_state.well

    @property
    def waits_for_us(self) -> bool:
        """Whether the host reports being fenced, which only our order can end."""
        return self.lease is not None and self.lease.phase is Phase.FENCED

    @property
    def started_anew(self) -> bool:
        """Whether the host has rebooted since the order and is still fenced.

        No process from before the order can write then.
        """
        lease = self.lease
        fenced = lease is not None and lease.phase is Phase.FENCED
        return fenced and lease is not None and lease.boot_id > self.record.boot_id

    @property
    def fell_again(self) -> bool:
        """Whether the host has self-fenced or rebooted since it was unfenced."""
        record, lease = self.record, self.lease
        if lease is None or lease.phase is not Phase.FENCED:
            return False
        return lease.boot_id > record.boot_id or lease.number >= record.number

    @property
    def is_back(self) -> bool:
        """Whether a host that was fenced while unreachable is back without having stopped."""
        heard = self.heard
        if not self.record.unheard or heard is None or heard.moment <= self.entered:
            return False
        return heard.lease.phase is Phase.OPEN and heard.lease.boot_id == self.record.boot_id

    @property
    def is_outdated(self) -> bool:
        """Whether a later order has unfenced the host, so our record is from a backup.

        The record's actions were completed long ago, and repeating them would start VMs twice.
        """
        record, lease = self.record, self.lease
        if lease is None or lease.phase is not Phase.OPEN:
            return False
        obeyed, ordered = (lease.boot_id, lease.number), (record.boot_id, record.number)
        return record.stage in SHUT and obeyed >= ordered


def storm(host: str, lost: Collection[str], total: int, limits: Limits) -> str:
    """Return why a storm forbids acting on `host`, or "". `lost` has all currently lost hosts."""
    count = len(lost) + (host not in lost)
    if count <= limits.of(total) and 100 * count <= limits.percent * total:
        return ""
    named = list(islice((other for other in lost if other != host), NAMED))
    more = [f"{count - 1 - len(named)} more"] if count - 1 > len(named) else []
    others = ", ".join([*sorted(named), *more]) or "no other"
    return f"{count} of {total} hosts are down (with {others}): fencing is suspended"


@dataclass(frozen=True)
class Site:
    """The cluster's compute hosts, observers (the servers), and hosts in maintenance."""

    hosts: tuple[str, ...]
    observers: tuple[str, ...]
    away: frozenset[str] = frozenset()


@dataclass(frozen=True)
class Snapshot:
    """The inputs to one cycle. `now` is on our monotonic clock; `at` is Unix time.

    - `read`: the time of the last complete read of each network's leases.
    - `evacuated`: hosts for which Nova has nothing left to do.
    - `unplaced`: hosts whose VMs no other host accepts.
    - `away`: hosts in maintenance.
    - `blocklist`: Ceph's latest response.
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
