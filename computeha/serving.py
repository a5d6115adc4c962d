"""The server side of compute HA: every server observes the hosts, and one of them leads.

The leader is elected by a lock. A server with worse connectivity than the majority is ineligible.
"""

from __future__ import annotations

import json
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from bob import logs
from bob.clients.consul import Consul, MemberStatus
from bob.clients.http import Refused
from bob.daemon.check import PASSING, CheckReporter, Said
from bob.daemon.codec import Shelf
from bob.daemon.metrics import Sample
from bob.daemon.parts import Beat
from bob.election import BOOT_CLOCK, Elector, SessionFile, Timing
from bob.errors import BobError
from bob.keys import (
    COMPUTE_HOSTS,
    HA_BMC_ACCOUNTS_KEY,
    HA_EVENT,
    HA_LEADER_KEY,
    HA_NOVA_LOGIN_KEY,
    HA_SIGHTINGS,
)
from computeha.config import MGMT, HaConfig, Mode
from computeha.host_store import ConsulHostStore, agents
from computeha.leader.evacuator import Evacuating
from computeha.leader.loop import HeldEpoch, LeaderThread
from computeha.leader.network_state import NOBODY, SIGHTING_SECONDS, ObservedSighting, most, see
from computeha.leader.store import SiteReader, Stored, Wire
from computeha.model import Member, Own, Sighting
from computeha.report import Known, calm, document, said, samples

if TYPE_CHECKING:
    from computeha.bmc.power import PowerController
    from computeha.bmc.session import Account
    from computeha.ceph.blocklist import CephStorage
    from computeha.leader.evacuator import Nova

READ_SECONDS = 2.0  # a large cluster's leases make one long response
TELL_SECONDS = 1.0
PATIENCE = 60.0  # a blocking read takes 27 s at most
OBSERVES = "no action is taken, because `mode` is observe"
SPEAK_SECONDS = 2.0  # the leader considers an observer silent after three times this
CALM_SECONDS = 1.0  # between polls while every host is alive
BUSY_SECONDS = 0.5
RECENT_SECONDS = 10.0  # keep polling fast after a change, since more tend to follow
KEPT_SECONDS = 4.0  # reuse a member list this long, to ride out one late response

MEMBERS = {MemberStatus.ALIVE: Member.ALIVE, MemberStatus.FAILED: Member.FAILED}
"""Any other status means that the member has left or is leaving."""
LOOK_SECONDS = 1.0
SITE_SECONDS = 5.0  # between reads of the server list


class Serving:
    """All compute HA components of a server.

    `own` returns the server's own assessment of each network. `run_dir` does not survive a reboot.
    """

    def __init__(
        self, config: HaConfig, run_dir: Path, own: Callable[[], Mapping[str, Own]]
    ) -> None:
        timing, now, over = Timing(), BOOT_CLOCK.now, threading.Event()
        near, far = agents(config), agents(config, READ_SECONDS)
        self._config = config
        self._networks = [network.name for network in config.networks]
        self._elector = Elector(
            agents(config, timing.timeout)[MGMT],
            config.node,
            SessionFile(run_dir / "session"),
            timing,
            key=HA_LEADER_KEY,
        )
        self._observer = Observer(near, config.node, own, ConsulHostStore.of(config).publish, now)
        self._candidate = Candidate(
            self._elector, near[MGMT], config.node, self._networks, now, over
        )
        self._leading = LeaderThread(
            config, far, self._elector, self._bmcs, self._storage, now, over
        )
        self._consul = far[MGMT]
        nova = Stored(self._consul, HA_NOVA_LOGIN_KEY, self._nova, now)
        self._evacuating = Evacuating(self._leading, nova.get, now)
        self._stored_accounts = Stored(far[MGMT], HA_BMC_ACCOUNTS_KEY, _accounts, now)
        self._accounts: dict[str, Account] = {}
        self._reporter = CheckReporter(near[MGMT], HA_EVENT, self.said, now)
        self._written: tuple[HeldEpoch | None, bytes] = None, b""
        self._fault = logs.Fault("report")

    @property
    def works(self) -> Mapping[str, Callable[[threading.Event, Beat], None]]:
        """The thread functions, by name.

        "election" and "report" make final writes, so a leader should wait for them at shutdown.
        """
        found = {
            "observer": self._observer.run,
            "election": self._candidate.run,
            "leader": self._leading.run,
            "report": self._tell,
        }
        if self._config.mode is Mode.ACT:
            found["evacuation"] = self._evacuating.run
        return found

    def leads(self) -> bool:
        """Return whether this server is the leader."""
        return self._leading.held_epoch is not None

    def said(self) -> Said:
        """Return the status of compute HA as this server sees it."""
        if held := self._leading.held_epoch:
            return said(self._known(held))
        if self._candidate.unfit:
            return Said(PASSING, f"observer, not eligible to lead: {self._candidate.unfit}")
        lock = self._elector.lock
        leader = json.loads(lock.value)["node"] if lock and lock.session else "nobody"
        return Said(PASSING, f"observer; {leader} is the leader")

    def samples(self) -> Iterator[Sample]:
        """Yield the leader's metrics. A follower reports only that it does not lead."""
        held = self._leading.held_epoch
        yield Sample("computeha_leads", float(held is not None))
        if held is not None:
            yield Sample("computeha_look_seconds", self._leading.took)
            yield from samples(self._known(held))

    def _known(self, held: HeldEpoch) -> Known:
        faults, situations = held.bmcs.faults(), held.loop.situations
        observes = OBSERVES if self._config.mode is Mode.OBSERVE else ""
        lacks = (self._leading.paused, observes, self._evacuating.trouble, held.storage.trouble)
        return Known(
            leader=self._config.node,
            networks=self._networks,
            situations={
                host: situations.get(host)
                or calm(held.store.record(host), held.store.lease(host), self._networks)
                for host in self._leading.hosts
            },
            progress=held.loop.progress,
            facts=self._evacuating.facts,
            bmcs={host: faults.get(host, "") for host in list(self._accounts)},
            missing=tuple(sentence for sentence in lacks if sentence),
            ceph=held.storage.ready,
        )

    def _tell(self, stop: threading.Event, beat: Beat) -> None:
        """Publish the status until `stop` is set, then report that we have stopped."""
        while not stop.is_set():
            beat(PATIENCE)
            if held := self._leading.held_epoch:
                self._refresh_accounts()
                self._write(held)
            self._reporter.step()
            stop.wait(TELL_SECONDS)
        self._reporter.close()

    def _write(self, held: HeldEpoch) -> None:
        content = json.dumps(document(self._known(held)), separators=(",", ":")).encode()
        if (held, content) == self._written:
            return
        try:
            held.store.save_report(content)
        except BobError as error:
            self._fault.failed(error)
            return
        self._fault.passed()
        self._written = held, content

    def _bmcs(self, guid: Callable[[str], str]) -> PowerController:
        """Create the BMC controller, which only the leader imports."""
        from computeha.bmc.power import PowerController

        return PowerController(self._accounts, guid, BOOT_CLOCK.now)

    def _storage(self) -> CephStorage:
        from computeha.ceph.blocklist import CephStorage

        files = Path(self._config.ceph_config), Path(self._config.ceph_keyring)
        return CephStorage(*files, BOOT_CLOCK.now)

    def _nova(self, login: Mapping[str, str]) -> Nova:
        """Create the Nova client, which is imported only once credentials are stored."""
        from computeha.evacuation.nova import NovaApi

        return NovaApi(login, lambda host: self._config.shared_disks or self._shares_disks(host))

    def _shares_disks(self, host: str) -> bool:
        """Return whether all the host's VMs, even stopped ones, have their disks on Ceph or a NAS.

        The compute service publishes this. Raises `BobError`.
        """
        try:
            entry = self._consul.kv.get(COMPUTE_HOSTS + host)
        except Refused:  # in the middle of an upgrade
            return False
        return bool(entry and (entry.json().get("storage") or entry.json().get("nas")))

    def _refresh_accounts(self) -> None:
        """Update the BMC accounts in place, since the BMC controller shares the mapping."""
        try:
            found = self._stored_accounts.get() or {}
        except BobError:  # retried in the next cycle
            return
        for host in set(self._accounts) - set(found):
            del self._accounts[host]
        self._accounts.update(found)


def _accounts(body: Mapping[str, Mapping[str, Any]]) -> dict[str, Account]:
    from computeha.bmc.session import Account

    return {host: Account(**account) for host, account in body.items()}


class Observer:
    """Publishes this server's view of each gossip pool. Only `sighting` is thread-safe.

    `agents` are this host's Consul agents by network, and `own` returns its own assessment of each
    network. `publish` raises `BobError`.
    """

    def __init__(
        self,
        agents: Mapping[str, Consul],
        name: str,
        own: Callable[[], Mapping[str, Own]],
        publish: Callable[[Sighting], None],
        now: Callable[[], float],
    ) -> None:
        self._wires = {network: Wire(consul, now) for network, consul in agents.items()}
        self._own = own
        self._publish = publish
        self._now = now
        self._answered = dict.fromkeys(agents, float("-inf"))
        self._changed = self._spoke = float("-inf")
        self._fault = logs.Fault("sighting")
        self._faults = {network: logs.Fault(f"members on {network}") for network in agents}
        self.sighting = Sighting(name, 0, {}, {})

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Poll and publish until `stop` is set."""
        while not stop.is_set():
            beat(PATIENCE)
            stop.wait(self.step())

    def step(self) -> float:
        """Poll once, publish if due, and return the seconds until the next poll."""
        before, now = self.sighting, self._now()
        own, members = dict(self._own()), self._members()
        if (own, members) != (before.own, before.members):
            self._changed = now
        if self._changed == now or now - self._spoke >= SPEAK_SECONDS:
            self.sighting = Sighting(before.observer, before.seq + 1, own, members)
            self._tell(now)
        failed = any(Member.FAILED in each.values() for each in members.values())
        busy = failed or now - self._changed < RECENT_SECONDS
        return BUSY_SECONDS if busy else CALM_SECONDS

    def _tell(self, now: float) -> None:
        try:
            self._publish(self.sighting)
        except BobError as error:
            self._fault.failed(error)
            self._spoke = float("-inf")  # publish again at the next poll
            return
        self._fault.passed()
        self._spoke = now

    def _members(self) -> dict[str, Mapping[str, Member]]:
        """Return the members of each network whose agent responds, or did so recently."""
        found: dict[str, Mapping[str, Member]] = {}
        for network, wire in self._wires.items():
            try:
                with wire.open() as consul:
                    members = consul.agent.members()
            except BobError as error:
                self._faults[network].failed(error)
                if self._now() - self._answered[network] < KEPT_SECONDS:
                    found[network] = self.sighting.members[network]
                continue
            self._faults[network].passed()
            self._answered[network] = self._now()
            found[network] = {each.name: MEMBERS.get(each.status, Member.LEFT) for each in members}
        return found


class Candidate:
    """This server's participation in the election. Call `run` from one thread.

    At shutdown, it resigns only after `over` signals that all leader work has stopped.
    """

    def __init__(
        self,
        elector: Elector,
        consul: Consul,
        name: str,
        networks: Sequence[str],
        now: Callable[[], float],
        over: threading.Event,
    ) -> None:
        self._elector = elector
        self._consul = consul
        self._name = name
        self._networks = networks
        self._now = now
        self._over = over
        self._site = SiteReader(consul, now, SITE_SECONDS)
        self._shelf = Shelf(Sighting, HA_SIGHTINGS)
        self._seen: dict[str, ObservedSighting] = {}
        self.unfit = ""
        """Why this server is ineligible to lead, or ""."""

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Campaign until `stop` is set, then resign."""
        while not (stop.is_set() and self._over.is_set()):
            beat(PATIENCE)
            if not self.step():
                (self._over if stop.is_set() else stop).wait(LOOK_SECONDS)
        self._elector.resign()

    def step(self) -> bool:
        """Run one election step. Return False if this server is ineligible."""
        before, self.unfit = self.unfit, self._judge()
        if not self.unfit:
            self._elector.step()
            return True
        if self.unfit != before:
            logs.get().warning("not eligible to lead", reason=self.unfit)
        if self._elector.leads:
            self._elector.resign()
        return False

    def _judge(self) -> str:
        """Return why this server is ineligible, or "".

        A failed read keeps the previous result: without mgmt, no server can be elected anyway.
        """
        try:
            observers = self._site.read().observers
            sightings = self._shelf.read(self._consul.kv.list(HA_SIGHTINGS))
        except BobError:
            return self.unfit
        self._seen = {
            name: see(self._seen.get(name), each, self._now()) for name, each in sightings.items()
        }
        return unfit(self._name, self._networks, self._seen, observers, self._now())


def unfit(
    name: str,
    networks: Sequence[str],
    seen: Mapping[str, ObservedSighting],
    observers: Sequence[str],
    now: float,
) -> str:
    """Return why an observer must not lead, or "" if it may.

    An observer is ineligible only if it is worse off than the majority. If a network is down for
    all of them, any may lead and report that.
    """
    fresh = {each: sees for each, sees in seen.items() if now - sees.moment <= SIGHTING_SECONDS}
    for network in networks:
        well = {each for each, sees in fresh.items() if is_well(sees, network, observers)}
        if name not in well and most(len(well), len(observers)):
            return f"most servers are healthy on {network}, but this one is not"
    return ""


def is_well(sees: ObservedSighting, network: str, observers: Sequence[str]) -> bool:
    """Return whether an observer finds a network healthy and sees most observers on it."""
    there = sees.alive.get(network, NOBODY).intersection(observers)
    return sees.sighting.own.get(network) is Own.WELL and most(len(there), len(observers))
