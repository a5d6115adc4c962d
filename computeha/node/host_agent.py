"""The compute node's agent and decision loop. Its components share only what is wired here."""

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
LOWEST = 1  # the lowest real-time priority, still above all normal threads
GUID_SECONDS = 60.0  # between attempts to read the BMC's GUID
PATIENCE = 10.0
LONG_PATIENCE = 120.0
QUIET_SECONDS = 0.3  # libvirt may have been just about to start a VM


class Onlooker:
    """A `HostStore` for observe mode, which renews the lease but discards orders."""

    def __init__(self, store: HostStore) -> None:
        self._store = store

    def renew(self, network: str, lease: Lease) -> Order | None:
        self._store.renew(network, lease)
        return None


class HostAgent:
    """All compute HA components of a compute node.

    `own` returns the host's own assessment of each network. `data_dir` survives a reboot and
    `run_dir` does not. Raises `BobError` if `run_dir` is full.
    """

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
        """The thread functions, by name. "watchdog" exits only after `leave`."""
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
        """Whether a watchdog will reset the host unless this daemon or its successor feeds it."""
        return self._feeder.promised

    def tell(self) -> None:
        """Report a change to the servers immediately."""
        self._leasing.soon()

    def leave(self) -> None:
        """Prepare for shutdown: disarm the watchdog, if the servers acknowledge that in time."""
        self._feeder.leave()

    def sentence(self) -> str:
        """Summarize the host's state for `systemctl status`."""
        state = self._keeper.state
        armed = "armed" if self._feeder.armed else "not armed"
        why = f" ({state.reason})" if state.reason else ""
        return f"{state.phase}{why}, {self._lease().running} VMs, watchdog {armed}"

    def samples(self) -> Iterator[Sample]:
        """Yield the Prometheus samples."""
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
        """Run the decision loop until `stop` is set."""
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
        """Read the BMC's GUID, which the leader uses to match the BMC to this host."""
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
        """Allow nova-compute to run, and start it unless it was already allowed to."""

    def restart(self) -> None:
        """Reboot the host. Idempotent."""


class StateFile(Protocol):
    """Storage for the state that survives a daemon restart but not a reboot."""

    def save(self, state: State) -> None:
        """Replace the stored state."""


class Keeper:
    """The decision loop, which is fast and never waits for anything that can hang.

    The state is written under /run before the host is unfenced, so a restarted daemon resumes from
    it. The watchdog feeder reads only `feed_until`, so a stalled loop stops the feeding. Call
    `step` from one thread; any thread may read `state` and `feed_until`.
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
        self._opened = False  # by this process; a restarted daemon opens again to be sure
        self.state = state
        self.feed_until = now()

    def step(self) -> bool:
        """Decide and act once. Return True if a new phase or order should be reported."""
        before, answered = self.state, self._renewer.answered
        known = before
        if answered.sent != before.renewed:
            known = replace(before, renewed=answered.sent, times=answered.times)
        found = Found(
            self._boot_id, self._renewer.orders, self._dead(known), self._renewer.agent_down
        )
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
        """Return whether no VM or nova-compute has been seen for `QUIET_SECONDS` while closed."""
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
    """Give this thread real-time priority, which child processes do not inherit.

    Where that is not allowed, as in containers, the thread keeps its normal priority.
    """
    with suppress(OSError):
        os.sched_setscheduler(0, os.SCHED_RR | os.SCHED_RESET_ON_FORK, os.sched_param(LOWEST))
