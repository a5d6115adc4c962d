"""One term of the leader: it senses, decides, stores the decision, and then acts."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from bob import logs
from bob.election import Leadership
from bob.errors import BobError, LockLost
from computeha.config import Rules
from computeha.evacuation.facts import Progress, Task
from computeha.evacuation.plan import WORKS
from computeha.evacuation.vm_evacuation import UNTAKEN_SECONDS
from computeha.fencing import Blocklist, Power
from computeha.leader.decide import decide, effects, restarts, shutout, stays_closed, waits
from computeha.leader.evaluate import Entered, Memory, evaluate
from computeha.leader.network_state import (
    LEASE_SECONDS,
    POLL_SECONDS,
    Heard,
    ObservedSighting,
    hear,
    see,
)
from computeha.leader.situation import Site, Situation, Snapshot
from computeha.leader.store import ConsulLeaderStore
from computeha.model import UNNAMED, UNSEEN, Lease, Order, Phase, Record, Stage
from computeha.restart.facts import Hosts

if TYPE_CHECKING:
    from computeha.bmc.power import PowerController
    from computeha.ceph.blocklist import CephStorage

JUDGEMENT_SECONDS = 2.0  # no irreversible action may rely on an older evaluation
PREFETCH_SECONDS = 60.0  # into fencing; a proof that takes longer may take days
REPEAT_SECONDS = 5.0  # resend an order that was not obeyed, since events get lost


class LeaderLoop:
    """The leader's control loop and in-memory state for one term.

    `leadership` raises `LockLost`. With `acts` False, it only logs what it would do. Call `step`
    from one thread; `task` and `hosts` are thread-safe.
    """

    def __init__(
        self,
        store: ConsulLeaderStore,
        bmcs: PowerController,
        rules: Rules,
        leadership: Callable[[], Leadership],
        now: Callable[[], float],
        at: Callable[[], float],
        acts: bool = True,
        storage: CephStorage | None = None,
    ) -> None:
        self._store = store
        self._bmcs = bmcs
        self._rules = rules
        self._leadership = leadership
        self._now = now
        self._at = at
        self._acts = acts
        self._storage = storage
        self._memory = Memory()
        self._heard: Mapping[str, Heard] = {}  # replaced, never mutated: other threads read it
        self._seen: dict[str, ObservedSighting] = {}
        self._read: dict[str, float] = {}
        self._turn = 0
        self._given: dict[tuple[str, str], tuple[Order, float]] = {}
        self._judged = float("-inf")
        self._away: frozenset[str] = frozenset()
        self._unsure: set[str] = set()
        self._faults = {name: logs.Fault(f"leases on {name}") for name in rules.matrix.networks}
        self._would: dict[str, tuple[Stage, str]] = {}
        self.situations: Mapping[str, Situation] = {}
        self.progress: Mapping[str, Progress] = {}

    def step(self, site: Site) -> bool:
        """Run one cycle. Return True if work is in progress and the next should follow soon.

        Raises `LockLost` if we no longer lead, and `BobError` if mgmt does not respond.
        """
        epoch = self._leadership().epoch
        snapshot = self._sense(site)
        self._settle(snapshot.records)
        situations, self._memory = evaluate(snapshot, self._rules, self._memory)
        entered: dict[str, Entered] = {}
        for host, situation in list(situations.items()):
            record = decide(situation, snapshot.now, snapshot.at, epoch, self._rules.patience)
            if not self._acts:
                self._tell_only(situation.record, record)
            elif record is not situation.record and record != situation.record:
                self._save(record)
                entered[host] = Entered.of(record, self._memory.entered[host], self._now())
                _tell(situation.record, record)
                same = record.number == situation.record.number
                situations[host] = replace(
                    situation,
                    record=record,
                    proof=situation.proof if same else "",
                    cut_off=situation.cut_off if same else "",
                )
        if entered:
            self._memory = replace(self._memory, entered={**self._memory.entered, **entered})
        self.situations, self._away = situations, site.away
        self._judged = snapshot.now
        if self._acts:
            for host, situation in situations.items():
                self._carry_out(host, situation, snapshot)
        return any(waits(situation, snapshot.now) for situation in situations.values())

    def needs_nova(self, situation: Situation) -> bool:
        """Whether Nova has work for the host, or its VM list should be ready for the proof."""
        if situation.record.stage is Stage.FENCING:
            return self._now() - situation.entered < PREFETCH_SECONDS
        return situation.record.stage in WORKS

    def task(self, host: str) -> Task | None:
        """Return a host's Nova task, or None if it has none or our leadership is uncertain."""
        judged, situation = (
            self._judged,
            self.situations.get(host),
        )  # read in the reverse of the order in which `step` writes them
        if situation is None or not self.needs_nova(situation):
            return None
        if situation.shut_out and situation.record.stage is Stage.UNFENCING:
            return None  # its VMs could not write
        if not self._may_act(judged):
            return None
        dead = frozenset(name for name, each in self.situations.items() if each.proof)
        is_open = situation.heard is not None and situation.heard.lease.phase is Phase.OPEN
        is_back = not stays_closed(situation, self._now(), self._rules.patience)
        leases, lease = self._fresh_leases(), situation.lease
        cut_off = frozenset(lease.ceph_vms) if lease and situation.cut_off else frozenset[str]()
        proven = bool(situation.proof)
        silent = frozenset(
            name for name in self.situations if name not in leases and not self._is_shut(name)
        )
        known = lease and situation.cut_off and not {UNNAMED, UNSEEN}.intersection(lease.vms)
        ran = frozenset(lease.vms) if lease and known else None
        return Task(situation.record, proven, is_open, dead, leases, is_back, cut_off, silent, ran)

    def hosts(self) -> Hosts | None:
        """Return the host state for restarting crashed VMs; None if leadership is uncertain."""
        judged, situations = self._judged, self.situations
        if not self._may_act(judged):
            return None
        leases = self._fresh_leases()
        out = self._away.union(
            host
            for host, each in situations.items()
            if each.record.stage is not Stage.IN_SERVICE or each.shut_out
        )
        serving = frozenset(
            host
            for host, lease in leases.items()
            if host not in out and lease.phase is Phase.OPEN and UNSEEN not in lease.vms
        )
        return Hosts(leases, serving)

    @property
    def crashed(self) -> frozenset[str]:
        """The VMs that any host reports as crashed."""
        return frozenset(vm for each in self._heard.values() for vm in each.lease.crashed)

    def _may_act(self, judged: float) -> bool:
        try:
            self._leadership()
        except LockLost:
            return False
        return self._now() - judged <= JUDGEMENT_SECONDS

    def _fresh_leases(self) -> dict[str, Lease]:
        since = self._now() - LEASE_SECONDS  # our last read may itself be seconds old
        return {name: each.lease for name, each in self._heard.items() if each.moment >= since}

    def _is_shut(self, host: str) -> bool:
        """Return whether Nova was told long ago that the host is dead."""
        entered = self._memory.entered.get(host)
        if entered is None or entered.stage is not Stage.FENCED:
            return False
        return self._now() - entered.moment >= UNTAKEN_SECONDS

    def _sense(self, site: Site) -> Snapshot:
        looked = self._now()
        self._store.look()
        sightings = self._store.sightings()
        for name, sighting in sightings.items():
            self._seen[name] = see(self._seen.get(name), sighting, self._now())
        self._hear(site.hosts, looked)
        records = self._store.records()
        self.progress = self._store.progress()
        latest = {  # the progress of each host's latest order
            host: found
            for host, record in records.items()
            if (found := self.progress.get(host)) and found.is_for(record)
        }
        return Snapshot(
            now=self._now(),
            at=self._at(),
            hosts=site.hosts,
            observers=site.observers,
            records=records,
            heard=self._heard,
            seen={name: self._seen[name] for name in sightings},
            read=self._read,
            readings=self._bmcs.readings(),
            evacuated=frozenset(host for host, found in latest.items() if found.done),
            unplaced=frozenset(host for host, found in latest.items() if found.unplaced),
            away=site.away,
            asked=self._store.asked(),
            blocklist=self._storage.blocklist() if self._storage else Blocklist(),
        )

    def _tell_only(self, before: Record, after: Record) -> None:
        """Log once what would be done outside observe mode."""
        wanted = after.stage, after.reason
        if after.number == before.number:
            self._would.pop(after.node, None)
        elif self._would.get(after.node) != wanted:
            self._would[after.node] = wanted
            logs.get().warning("would", host=after.node, stage=after.stage, reason=after.reason)

    def _settle(self, records: Mapping[str, Record]) -> None:
        """Rewrite each record with an unanswered write, so that write cannot land later."""
        for host in list(self._unsure):
            record = records.get(host) or Record(host)
            self._save(replace(record, again=record.again + 1))

    def _save(self, record: Record) -> None:
        self._unsure.add(record.node)
        self._store.save_record(record)
        self._unsure.discard(record.node)

    def _hear(self, hosts: Sequence[str], looked: float) -> None:
        """Read the leases. Those on mgmt come from the read that started at `looked`.

        A healthy host renews its lease on one network, an unhealthy one on all. So while all hosts
        are healthy and on time on mgmt, it is enough to read one other network per cycle, in
        rotation.
        """
        mgmt, *others = self._rules.matrix.networks
        self._take_note(hosts, {mgmt: self._leases(mgmt, looked)})
        soon = self._now() + POLL_SECONDS  # read all networks if a host would be late by then
        if others and all(
            (last := self._heard.get(host)) and last.calm and not last.is_late(soon)
            for host in hosts
        ):
            self._turn += 1
            others = [others[self._turn % len(others)]]
        self._take_note(hosts, {name: self._leases(name, self._now()) for name in others})

    def _leases(self, network: str, asked: float) -> Mapping[str, Lease]:
        """Read a network's leases. A failed read does not count as evidence of silence."""
        try:
            found = self._store.leases(network)
        except BobError as error:
            self._faults[network].failed(error)
            return {}
        self._faults[network].passed()
        self._read[network] = asked
        return found

    def _take_note(self, hosts: Sequence[str], leases: Mapping[str, Mapping[str, Lease]]) -> None:
        """Update the newest leases, dropping removed hosts since their names may be reused."""
        now = self._now()
        found = {}
        for host in hosts:
            known = [each[host] for each in leases.values() if host in each]
            if heard := hear(self._heard.get(host), known, now):
                found[host] = heard
        self._heard = found

    def _carry_out(self, host: str, situation: Situation, snapshot: Snapshot) -> None:
        found = self.progress.get(host)
        listed = found is not None and found.is_for(situation.record) and found.listed
        kill = self._rules.patience.kill
        restart = restarts(situation, snapshot.now, self._rules.patience)
        reading = snapshot.readings.get(host)
        wanted = effects(situation, listed, reading, snapshot.now, kill, restart)
        if wanted.ask or wanted.power is not None:
            if wanted.power is Power.OFF:
                self._store.confirm()
            self._bmcs.want(host, wanted.power)
        if self._storage and (wish := shutout(situation, snapshot.blocklist, snapshot.now)):
            if wish.block:
                self._store.confirm()
            self._storage.want(host, wish)
        if wanted.order is not None:
            self._give(wanted.order, obeyed=_obeyed(situation, wanted.order))

    def _give(self, order: Order, *, obeyed: bool) -> None:
        """Publish an order on every network.

        No lock is needed: a former leader's order has a lower number and has no effect.
        """
        for network in self._rules.matrix.networks:
            given, moment = self._given.get((order.node, network), (None, float("-inf")))
            if given == order and (obeyed or self._now() - moment < REPEAT_SECONDS):
                continue
            try:
                self._store.give(network, order)
            except BobError as error:
                logs.get().debug("not given", host=order.node, network=network, error=str(error))
                continue
            self._given[order.node, network] = order, self._now()


def _obeyed(situation: Situation, order: Order) -> bool:
    lease = situation.lease
    return lease is not None and lease.number >= order.number and lease.boot_id == order.boot_id


def _tell(before: Record, after: Record) -> None:
    if (before.stage, before.number) != (after.stage, after.number):
        logs.get().warning(
            "host",
            host=after.node,
            stage=after.stage,
            number=after.number,
            reason=after.reason,
            proof=after.proof,
        )
