"""The part of compute nodes, made of its pieces: they share nothing but what is handed on here."""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Protocol

from bob import logs
from bob.daemon import host_faults
from bob.daemon.metrics import Sample
from bob.daemon.parts import Beat
from bob.errors import BobError
from computeha.config import HaConfig, Mode
from computeha.host_store import Answered, ConsulHostStore, HostStore, Leasing, Renewer
from computeha.model import Isolation, Lease, Order, Own, Phase, Times
from computeha.node import ipmi
from computeha.node.crashes import Crashes
from computeha.node.decide import Found, State, decide
from computeha.node.disks import Disks, Used
from computeha.node.kept import (
    KERNEL_BOOT_ID,
    Kept,
    begin,
    first_state,
    onlooking_state,
    since_boot,
)
from computeha.node.vms import HostVms, Roster
from computeha.node.watchdog import Feeder, Promise, timer

CALM_SECONDS, BUSY_SECONDS, KILLING_SECONDS = 0.5, 0.25, 0.1  # between two decisions
LOWEST = 1  # of the real-time priorities: above everything that has none
GUID_SECONDS = 60.0  # between two attempts to ask the BMC for its name
PATIENCE = 10.0
LONG_PATIENCE = 120.0
QUIET_SECONDS = 0.3  # libvirt may just have been about to start one


class Onlooker:
    """The board of a host that only observes: orders are not for it."""

    def __init__(self, store: HostStore) -> None:
        self._store = store

    def renew(self, network: str, lease: Lease) -> Order | None:
        self._store.renew(network, lease)
        return None


class HostAgent:
    """`own` is how this host finds each network itself. `run_dir` is lost at a reboot, `data_dir`
    is not. Raises `BobError` when there is no room in `run_dir`."""

    def __init__(
        self,
        config: HaConfig,
        run_dir: Path,
        data_dir: Path,
        own: Callable[[], Mapping[str, Own]],
        uplink: Callable[[], str] = str,
    ) -> None:
        acts, now = config.mode is Mode.ACT, since_boot
        self._config = config
        self._own = own
        self._uplink = uplink
        self._isolation = config.isolation if acts else Isolation.KEEP
        self._guid = ""
        self._ordered = threading.Event()
        self._vms = HostVms(run_dir, config.compute_unit, now)
        self._roster = Roster(config.compute_unit, now, self._vms_changed)
        self._crashes = Crashes(
            lambda: self._roster.seen[1],
            lambda: self._keeper.state.phase is Phase.OPEN,
            now,
            self.tell,
        )
        used = Kept(Used(), run_dir / "ceph")
        self._disks = Disks(Path(config.ceph_config), used, now, self.tell)
        wanted = Promise(config.watchdog, config.times.watchdog, self._isolation)
        self._feeder = Feeder(
            timer,
            wanted if acts and config.watchdog else None,
            Kept(Promise(), run_dir / "watchdog"),
            lambda: self._keeper.feed_until,
            now,
            self.tell,
        )
        kernel = KERNEL_BOOT_ID.read_text().strip()
        begun = begin(run_dir, data_dir, kernel, time.time())
        self._boot = begun.boot
        file = Kept(State(Phase.FENCED), run_dir / "state")
        if acts:
            promised, serves = self._feeder.promised, self._vms.look
            state = first_state(file, anew=begun.anew, promised=promised, serves=serves, now=now())
        else:
            state = onlooking_state(file, now())
        file.save(state)
        self._store = ConsulHostStore.of(config)
        self._renewer = Renewer(
            self._store if acts else Onlooker(self._store),
            [network.name for network in config.networks],
            now,
            Answered(state.renewed, state.times),
        )
        self._keeper = Keeper(
            state, self._boot.id, self._renewer, self._vms, file, now, config.times, self._isolation
        )
        self._leasing = Leasing(
            self._renewer,
            self._lease,
            lambda lease: self._feeder.heard(lease.armed),
            self._ordered.set,
            now,
        )

    @property
    def works(self) -> Mapping[str, Callable[[threading.Event, Beat], None]]:
        """What runs in a thread each, by name. "watchdog" ends after `leave` alone."""
        listeners = {
            f"events on {network.name}": partial(
                self._leasing.listen,
                partial(self._store.wait, network.name),
                lambda: self._keeper.state.number,
            )
            for network in self._config.networks
        }
        return {
            "watchdog": self._feed,
            "keeper": self._keep,
            "lease": self._leasing.run,
            "bmc": self._learn_guid,
            "roster": self._roster.run,
            "crashes": self._crashes.run,
            "disks": self._disks.run,
            **listeners,
        }

    @property
    def promised(self) -> bool:
        """A watchdog resets this host unless one of us feeds it."""
        return self._feeder.promised

    def tell(self) -> None:
        """Something has changed that servers should hear at once."""
        self._leasing.soon()

    def leave(self) -> None:
        """The daemon is about to end: stop the watchdog, if servers hear of it in time."""
        self._feeder.leave()

    def sentence(self) -> str:
        """How this host is, for `systemctl status`."""
        state = self._keeper.state
        armed = "armed" if self._feeder.armed else "not armed"
        why = f" ({state.reason})" if state.reason else ""
        return f"{state.phase}{why}, {self._lease().running} VMs, watchdog {armed}"

    def samples(self) -> Iterator[Sample]:
        """Numbers for Prometheus."""
        state = self._keeper.state
        for phase in Phase:
            yield Sample("computeha_phase", float(phase is state.phase), {"phase": phase})
        yield Sample("computeha_vms", self._lease().running)
        yield Sample("computeha_kills_total", state.kills)
        yield Sample("computeha_starts_total", self._boot.starts)
        yield Sample("computeha_watchdog_armed", float(self._feeder.armed))
        yield Sample("computeha_lease_age_seconds", since_boot() - self._renewer.answered.sent)

    def _vms_changed(self) -> None:
        self._crashes.wake()
        self.tell()

    def _keep(self, stop: threading.Event, beat: Beat) -> None:
        """Decide until `stop` is set."""
        go_first()
        while not stop.is_set():
            beat(PATIENCE)
            self._ordered.clear()
            if self._keeper.step():
                self.tell()
            self._ordered.wait(self._pause())

    def _pause(self) -> float:
        phase = self._keeper.state.phase
        if phase is Phase.FENCING:
            return KILLING_SECONDS
        well = all(own is Own.WELL for own in self._own().values())
        return CALM_SECONDS if well and phase is Phase.OPEN else BUSY_SECONDS

    def _feed(self, stop: threading.Event, beat: Beat) -> None:
        go_first()
        self._feeder.run(stop, beat)

    def _learn_guid(self, stop: threading.Event, beat: Beat) -> None:
        """By its name the leader knows that a BMC is ours."""
        fault = logs.Fault("name of the BMC")
        while not stop.is_set():
            beat(LONG_PATIENCE)
            if not self._guid:
                try:
                    self._guid = ipmi.guid()
                    fault.passed()
                    self.tell()
                except BobError as error:
                    fault.failed(error)
            stop.wait(GUID_SECONDS)

    def _lease(self) -> Lease:
        state, (compute, vms) = self._keeper.state, self._roster.seen
        ceph_vms, ceph_addresses = self._disks.seen
        probed = host_faults.read(time.monotonic())
        return Lease(
            node=self._config.node,
            boot_id=self._boot.id,
            seq=int(since_boot() * 1000),
            phase=state.phase,
            number=state.number,
            times=self._config.times,
            armed=self._feeder.armed,
            isolation=self._isolation,
            links=self._own(),
            vms=vms,
            compute=compute,
            bmc_guid=self._guid,
            ceph_vms=ceph_vms,
            ceph_addresses=ceph_addresses,
            softdog=self._feeder.soft,
            uplink=self._uplink(),
            crashed=self._crashes.seen,
            faults=probed.faults,
            storage_ok=probed.storage_ok,
        )


class Vms(Protocol):
    """The VMs and nova-compute of this host. Nothing here waits for libvirt, storage or systemd."""

    def look(self) -> bool:
        """Whether a VM or nova-compute is alive."""

    def kill(self) -> None:
        """Kill both, and keep nova-compute from starting."""

    def open(self) -> None:
        """Let nova-compute run, and start it unless it might run already."""

    def restart(self) -> None:
        """Have the whole host start anew; may be repeated."""


class StateFile(Protocol):
    """Keeps the state over a restart of the daemon, not over one of the host."""

    def save(self, state: State) -> None:
        """Replace what is kept."""


class Keeper:
    """The decision loop: quick, and never in the way of anything that can hang.

    It writes its state below /run before it opens the host, so that a restart goes on from there.
    The feeder of the watchdog looks only at `feed_until`: a loop that stands still stops the
    feeding. `step` belongs to one thread; `state` and `feed_until` may be read by any.
    """

    def __init__(
        self,
        state: State,
        boot_id: str,
        renewer: Renewer,
        vms: Vms,
        file: StateFile,
        now: Callable[[], float],
        times: Times,
        isolation: Isolation,
    ) -> None:
        self._boot_id = boot_id
        self._renewer = renewer
        self._vms = vms
        self._file = file
        self._now = now
        self._times = times
        self._isolation = isolation
        self._clean_since: float | None = None
        self._opened = False  # by this process: a restarted one makes sure
        self.state = state
        self.feed_until = now()

    def step(self) -> bool:
        """Decide once and act. True when the phase or the order changed: everybody should hear."""
        before, answered = self.state, self._renewer.answered
        known = before
        if answered.sent != before.renewed:
            known = replace(before, renewed=answered.sent, times=answered.times)
        found = Found(self._boot_id, self._renewer.orders, self._dead(known))
        now = self._now()
        decision = decide(known, found, now, self._times, self._isolation)
        state = decision.state
        if state != before:
            self._file.save(state)
        self.state = state
        if decision.kill:
            self._vms.kill()
            self._opened = False
        elif not self._opened:
            self._vms.open()
            self._opened = True
        if decision.restart:
            self._vms.restart()
        self.feed_until = decision.feed_until
        changed = (state.phase, state.number) != (before.phase, before.number)
        if changed:
            logs.get().warning("phase", phase=state.phase, number=state.number, reason=state.reason)
        return changed

    def _dead(self, state: State) -> bool:
        """Whether nothing has been alive for a moment, and since the phase began."""
        if state.phase is Phase.OPEN:
            self._clean_since = None
            return False
        now = self._now()
        if self._vms.look():
            self._clean_since = None
            return False
        if self._clean_since is None:
            self._clean_since = now
        return now - self._clean_since >= QUIET_SECONDS


def go_first() -> None:
    """Give this thread a processor before others; programs that it starts have to wait again.

    Some hosts, like containers, do not allow it: there it has its fair share.
    """
    with suppress(OSError):
        os.sched_setscheduler(0, os.SCHED_RR | os.SCHED_RESET_ON_FORK, os.sched_param(LOWEST))
