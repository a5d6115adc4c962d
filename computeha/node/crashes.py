"""Finds the VMs of this host whose QEMU has crashed, as opposed to those that were shut down.

libvirt is asked only at the start and after a VM's process has ended, in a thread on which fencing
does not depend.
"""

from __future__ import annotations

import re
import threading
from collections.abc import Callable, Collection, Mapping
from math import inf

from bob import logs
from bob.daemon.parts import Beat
from bob.errors import BobError
from bob.machine.programs import run
from computeha.model import UNNAMED, UNSEEN, ending
from computeha.node.disks import RUNNING

SHUTOFF, CRASHED = 5, 3  # libvirt's virDomainState and virDomainShutoffReason
VIRSH_SECONDS = 20.0
FIRST_RETRY, CALM_SECONDS = 0.25, 30.0
LISTED = 64  # maximum per lease; the rest follow as these are restarted
DOMAIN = re.compile(r"^([0-9a-f-]{36}) +(\S+) *$", re.MULTILINE)
STATE = re.compile(r"Domain: '(.+)'\s+state\.state=(\d+)\s+state\.reason=(\d+)")

States = Mapping[str, tuple[int, int]]
"""The state and its reason, by the UUID of each domain."""


def domain_states() -> States:
    """Query libvirt for the state of every domain. Raises `BobError`."""
    if not RUNNING.is_dir():  # libvirt has not run since the boot
        return {}
    commands = "list --all --uuid --name; domstats --state --nowait"
    virsh = "virsh", "--readonly", "--quiet", "--connect=qemu:///system"
    return parse(run(*virsh, commands, seconds=VIRSH_SECONDS))


def parse(output: str) -> States:
    """Join the list of domains with their states."""
    ids = {name: uuid for uuid, name in DOMAIN.findall(output)}
    found = STATE.findall(output)
    return {ids[name]: (int(state), int(reason)) for name, state, reason in found if name in ids}


class Crashes:
    """A tracker of this host's crashed VMs.

    `running` returns `Lease.vms`. `is_open` returns whether the host may run VMs, since VMs killed
    by fencing have not crashed. Call `run` from one thread; `seen` and `wake` are thread-safe.
    """

    def __init__(
        self,
        running: Callable[[], Collection[str]],
        is_open: Callable[[], bool],
        now: Callable[[], float],
        tell: Callable[[], None],
        states: Callable[[], States] = domain_states,
    ) -> None:
        self._running = running
        self._is_open = is_open
        self._now = now
        self._tell = tell
        self._states = states
        self._woken = threading.Event()
        self._fault = logs.Fault("states of the VMs")
        self._before: set[str] = set()
        self._ended: set[str] | None = None  # None: any VM may have exited before we started
        self._crashed: tuple[str, ...] = ()
        self._due, self._pause = -inf, FIRST_RETRY

    @property
    def seen(self) -> tuple[str, ...]:
        """The value for `Lease.crashed`."""
        return self._crashed[:LISTED]

    def wake(self) -> None:
        """Signal that the set of running VMs has changed."""
        self._woken.set()

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Poll until `stop` is set."""
        while not stop.is_set():
            beat(inf)
            self._woken.clear()
            self.look()
            self._woken.wait(min(max(self._due - self._now(), FIRST_RETRY), 2.0))

    def look(self) -> None:
        """Record which VMs have exited and, when due, ask libvirt why."""
        running, before = set(self._running()), self._crashed
        ended, self._before = self._before - running - {UNNAMED, UNSEEN}, running
        if not self._is_open():
            self._ended, self._crashed, self._due = set(), (), inf
        else:
            if ended:
                self._ended = None if self._ended is None else self._ended | ended
                self._due, self._pause = -inf, FIRST_RETRY
            self._crashed = tuple(vm for vm in before if ending(vm) not in running)
            if self._now() >= self._due and UNSEEN not in running:
                self._ask(running)
        if self._crashed != before:
            self._tell()

    def _ask(self, running: Collection[str]) -> None:
        try:
            states = self._states()
        except BobError as error:
            self._fault.failed(error)
            self._retry()
            return
        self._fault.passed()
        asked = {
            vm: state
            for vm, state in states.items()
            if ending(vm) not in running
            and (self._ended is None or ending(vm) in self._ended or vm in self._crashed)
        }
        self._crashed = tuple(sorted(vm for vm in asked if asked[vm] == (SHUTOFF, CRASHED)))
        # libvirt may not have noticed yet.
        self._ended = {ending(vm) for vm, (state, _) in asked.items() if state != SHUTOFF}
        if self._ended:
            self._retry()
        else:
            self._due = self._now() + CALM_SECONDS if self._crashed else inf

    def _retry(self) -> None:
        self._due, self._pause = self._now() + self._pause, min(2 * self._pause, CALM_SECONDS)
