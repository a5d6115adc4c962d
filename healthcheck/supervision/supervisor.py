"""The supervision threads of healthcheck, their findings, and the faults for compute HA."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from math import inf
from pathlib import PurePosixPath

from bob import logs
from bob.clients.consul import Consul
from bob.daemon import host_faults, vm_pauses
from bob.daemon.host_faults import HostFaults
from bob.daemon.parts import Beat, Works, paced
from bob.errors import BobError
from bob.machine.programs import run
from healthcheck.config import HealthConfig
from healthcheck.findings import Finding
from healthcheck.node.children import Children
from healthcheck.node.facts import NodeFacts, Space
from healthcheck.node.host import Systemd
from healthcheck.supervision import daemons, decide, storage
from healthcheck.supervision.decide import Act, Look, Track
from healthcheck.supervision.paused_vms import PausedVms
from healthcheck.supervision.tasks import Tasks

CALM_SECONDS, SUSPECT_SECONDS, RETRY_SECONDS = 10.0, 3.0, 1.0
LONGEST_GAP = 15.0  # cap on the time counted between probes, in case the host was suspended
SYSTEMCTL_SECONDS = 15.0
PATIENCE = 300.0
COMMANDS = {
    Act.KILL: (("kill", "--kill-who=main", "--signal=KILL"),),
    Act.START: (("reset-failed",), ("start", "--no-block")),
}
SYSTEM_DISK, STATE = "the system disk", PurePosixPath("/var/lib/libvirt")
FULL_BYTES = 256 * 2**20


class Supervisor:
    """Supervises daemons, Ceph I/O and paused VMs. `facts` returns the node's latest facts."""

    def __init__(
        self, config: HealthConfig, consul: Consul, facts: Callable[[], NodeFacts | None]
    ) -> None:
        self._facts = facts
        self._systemd = Systemd(Children(), daemons.unit_names(config))
        self._pings = daemons.pings_of(config)
        self._tasks = Tasks()
        self._tracks: dict[str, Track] = {}
        self._looked = inf
        self._client = storage.Client()
        self._storage = storage.Storage()
        self._paused = PausedVms(time.monotonic, partial(vm_pauses.append, consul, config.node))

    @property
    def works(self) -> Works:
        """The workers, each in its own thread so that a hang in one delays no other."""
        return {
            "daemons": self._run,
            **paced("tasks", self._tasks.scan),
            **paced("storage", self._probe_storage),
            **paced("paused VMs", self._resume_vms),
        }

    @property
    def findings(self) -> tuple[Finding, ...]:
        """The current findings about daemons, Ceph I/O and paused VMs."""
        now = time.monotonic()
        found = (decide.judge(track, now) for track in self._tracks.values())
        return (*filter(None, (*found, storage.judge(self._storage))), *self._paused.findings)

    def _run(self, stop: threading.Event, beat: Beat) -> None:
        fault = logs.Fault("supervision")
        while not stop.is_set():
            beat(PATIENCE)
            try:
                self._supervise()
                host_faults.write(self._faults(), time.monotonic())
                fault.passed()
            except (BobError, OSError, ValueError) as error:
                fault.failed(error)
            suspect = any(track.is_suspect for track in self._tracks.values())
            stop.wait(SUSPECT_SECONDS if suspect else CALM_SECONDS)

    def _supervise(self) -> None:
        looks = [*daemons.look(self._systemd.units(), self._pings), *self._tasks.look()]
        now = time.monotonic()
        passed, self._looked = min(max(now - self._looked, 0.0), LONGEST_GAP), now
        tracks, acts = {}, {}
        for look in looks:
            before = self._tracks.get(look.unit)
            track = decide.advance(before, look, passed, saturated=self._saturated())
            tracks[look.unit], acts[look.unit] = decide.decide(track, now)
        self._tracks = tracks
        for unit, act in acts.items():
            if act is not None:
                self._restart(tracks[unit].last, act)

    def _restart(self, look: Look, act: Act) -> None:
        logs.get().warning("restarting", unit=look.unit, state=look.state)
        if look.policy.task:
            self._tasks.kill(look.unit)
            return
        for words in COMMANDS[act]:
            run("systemctl", *words, look.unit, seconds=SYSTEMCTL_SECONDS, check=False)

    def _probe_storage(self) -> float:
        answer, saturated = self._client.ask(), self._saturated()
        if not answer:
            self._storage = storage.Storage()
            return CALM_SECONDS
        self._storage = storage.advance(
            self._storage, answer, time.monotonic(), saturated=saturated
        )
        return RETRY_SECONDS if answer in storage.HANGS else CALM_SECONDS

    def _resume_vms(self) -> float:
        self._paused.step()
        return CALM_SECONDS

    def _saturated(self) -> bool:
        facts = self._facts()
        return bool(facts and facts.saturated)

    def _faults(self) -> HostFaults:
        facts, ceph = self._facts(), self._storage
        units = (unit for unit, track in self._tracks.items() if track.is_fault)
        found = (ceph.fault, *units, *disk_faults(facts.spaces or () if facts else ()))
        return HostFaults(tuple(filter(None, found)), ceph.is_witness(time.monotonic()))


def disk_faults(spaces: Iterable[Space]) -> Iterator[str]:
    """Yield the fault if libvirt and Nova cannot write their state. Pure."""
    above = [each for each in spaces if STATE.is_relative_to(each.mount.place)]
    space = max(above, key=lambda each: len(each.mount.place), default=None)
    if space and (space.mount.readonly or (space.size and space.free < FULL_BYTES)):
        yield SYSTEM_DISK
