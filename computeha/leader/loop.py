"""The leader's thread, which starts a term on election and ends it on loss of leadership."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from bob import logs
from bob.clients.consul import Consul
from bob.daemon.parts import Beat
from bob.election import Elector
from bob.errors import BobError, LockLost
from computeha.config import MGMT, HaConfig, Mode, Rules
from computeha.host_store import Signer
from computeha.leader.network_state import POLL_SECONDS
from computeha.leader.store import ConsulLeaderStore, SiteReader
from computeha.leader.term import LeaderLoop

if TYPE_CHECKING:
    from computeha.bmc.power import PowerController
    from computeha.ceph.blocklist import CephStorage

BUSY_SECONDS = 0.2  # while a host is changing its stage
FOLLOWING_SECONDS = 0.25
PATIENCE = 60.0


@dataclass(frozen=True)
class HeldEpoch:
    """The resources of one term of leadership."""

    store: ConsulLeaderStore
    loop: LeaderLoop
    bmcs: PowerController
    storage: CephStorage


class LeaderThread:
    """Runs the leader's loop whenever this server is elected.

    `bmcs` creates the BMC controller, given a lookup of each host's self-reported BMC GUID.
    `storage` creates the Ceph client. `over` is set once all leader work has stopped.

    Call `run` from one thread; any thread may read the attributes.
    """

    def __init__(
        self,
        config: HaConfig,
        agents: Mapping[str, Consul],
        elector: Elector,
        bmcs: Callable[[Callable[[str], str]], PowerController],
        storage: Callable[[], CephStorage],
        now: Callable[[], float],
        over: threading.Event,
    ) -> None:
        self._config = config
        self._agents = agents
        self._elector = elector
        self._bmcs = bmcs
        self._storage = storage
        self._now = now
        self._over = over
        self._reader = SiteReader(agents[MGMT], now)
        self._fault = logs.Fault("leader")
        self.held_epoch: HeldEpoch | None = None
        """None while this server is not the leader."""
        self.hosts: tuple[str, ...] = ()
        """The hosts evaluated in the last cycle."""
        self.took = 0.0
        """The duration of the last cycle, in seconds."""
        self._guids: dict[str, str] = {}
        self._crashed: frozenset[str] = frozenset()
        self.nova_is_due = threading.Event()
        """Set while Nova may have to do something for a host, or for a crashed VM."""

    @property
    def paused(self) -> str:
        """Who paused compute HA and why, or "" if it is not paused."""
        return self._reader.paused

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Lead whenever elected, until `stop` is set."""
        try:
            while not stop.is_set():
                beat(PATIENCE)
                stop.wait(self.step())
        finally:
            self._end()
            self._over.set()

    def step(self) -> float:
        """Run one cycle if we lead, and return the seconds until the next."""
        began = self._now()
        try:
            epoch = self._elector.leadership().epoch
            if self.held_epoch is None or self.held_epoch.store.epoch != epoch:
                self._end()
                self.held_epoch = self._begin()
            site = self._reader.read()
            busy = self.held_epoch.loop.step(site)
        except LockLost:
            self._end()
            return FOLLOWING_SECONDS
        except BobError as error:  # Consul is unreachable, or a write conflicted
            self._fault.failed(error)
            return BUSY_SECONDS
        self._fault.passed()
        loop, before = self.held_epoch.loop, self._crashed
        self._crashed = loop.crashed
        if self._crashed != before or any(map(loop.needs_nova, loop.situations.values())):
            self.nova_is_due.set()
        else:
            self.nova_is_due.clear()
        self.hosts = site.hosts
        self.took = self._now() - began
        return BUSY_SECONDS if busy else POLL_SECONDS

    def _begin(self) -> HeldEpoch:
        config = self._config
        signer = Signer(config.event_key, config.cluster)
        store = ConsulLeaderStore(self._agents, self._elector, signer, self._now)
        rules = Rules(config.matrix, config.times, config.patience, config.limits)
        bmcs, acts = self._bmcs(self._guid), config.mode is Mode.ACT
        bmcs.check()
        storage = self._storage()
        storage.start()
        loop = LeaderLoop(store, bmcs, rules, store.leadership, self._now, time.time, acts, storage)
        return HeldEpoch(store, loop, bmcs, storage)

    def _end(self) -> None:
        if self.held_epoch is not None:
            self.held_epoch.bmcs.close()
            self.held_epoch.storage.close()
        self.held_epoch, self.hosts = None, ()

    def _guid(self, host: str) -> str:
        """Return the BMC GUID that the host last reported.

        Just after a boot, the host does not know the GUID yet. If it is powered off then, only its
        BMC can prove that, so the previous value is kept until the host reports another.
        """
        held = self.held_epoch  # the term may end concurrently
        lease = held.store.lease(host) if held else None
        if lease and lease.bmc_guid:
            self._guids[host] = lease.bmc_guid
        return self._guids.get(host, "")
