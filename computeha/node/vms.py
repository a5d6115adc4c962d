"""The VMs and nova-compute of this host: are they alive, kill them, let them run.

nova-compute starts only while the permit is there: its unit has it as a condition. So a host that
was started anew, or that has killed its VMs, stays without it until it is opened.

Which processes are VMs is read from `stat` alone: the command line and the program of a process can
hang for as long as it hangs itself on a dead disk. libvirt is not asked at all: it may hang with
them.
"""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from bob import logs
from bob.daemon.parts import Beat
from bob.errors import BobError, DeadlinePassed
from bob.machine.programs import run
from bob.waiting import wait_for
from computeha.model import UNSEEN, ending

PERMIT = "open"  # in the run directory, so no boot begins with it
FRESH_SECONDS = 0.1
START_SECONDS = 30.0
BUSY_SECONDS = 380.0  # for so long systemd is asked again: right after a boot it may be busy
PAUSE = 5.0
AGAIN_SECONDS = 600.0  # other services may take their time to end
PROC, CGROUPS = Path("/proc"), Path("/sys/fs/cgroup")
HIERARCHIES = ("", "systemd", "unified")  # where systemd keeps its units: cgroup v2, v1, both
VM_NAMES = (b"qemu-kvm", b"kvm")  # the kernel keeps 15 bytes of a name
VM_PREFIXES = (b"qemu-system-", b"qemu:")  # the second with `set_process_name` in qemu.conf
STAT_BYTES = 1024
STATE, FLAGS, THREADS = 0, 6, 17  # places behind the name, see proc(5)
ENDED = (b"Z", b"X")
KERNEL_THREAD = 0x00200000  # PF_KTHREAD of the kernel's sched.h
UNITS = Path("/run/systemd/units")
LOOK_SECONDS = 1.0
OLD_SECONDS = 4.0  # what was seen before may have changed
YOUNG_SECONDS = 60.0  # libvirt's child turns into a VM only when its disks and locks are ready
ALL_SECONDS = 10.0  # a large host has thousands of processes: the others are looked at so often


def start_unit(unit: str) -> None:
    """Ask systemd for it, in a thread of its own: systemd may take its time."""
    threading.Thread(target=_start, args=(unit,), name="start", daemon=True).start()


def _start(unit: str) -> None:
    fault = logs.Fault(f"start of {unit}")

    def taken() -> bool:
        try:
            run("systemctl", "start", "--no-block", f"{unit}.service", seconds=START_SECONDS)
        except BobError as error:
            fault.failed(error)
            return False
        return True

    try:
        wait_for(taken, what=f"systemd starts {unit}", deadline=BUSY_SECONDS, interval=PAUSE)
    except DeadlinePassed as error:
        fault.failed(error)


def restart_host() -> None:
    """Ask systemd, which ends the other services of the host first; a later call asks again."""
    try:
        run("systemctl", "reboot", "--no-block", seconds=START_SECONDS)
    except BobError as error:
        logs.get().error("cannot reboot this host", error=str(error), cure="Reboot it by hand.")


class HostVms:
    """See `host_agent.Vms`. `now` is a clock that nobody sets; `kill` and `start` act."""

    def __init__(
        self,
        run_dir: Path,
        unit: str,
        now: Callable[[], float],
        processes: Processes | None = None,
        kill: Callable[[int, int], None] = os.kill,
        start: Callable[[str], None] = start_unit,
        restart: Callable[[], None] = restart_host,
    ) -> None:
        self._permit = run_dir / PERMIT
        self._unit = unit
        self._now = now
        self._processes = processes or Processes()
        self._kill = kill
        self._start = start
        self._restart = restart
        self._restarted = float("-inf")
        self._seen: tuple[float, list[int]] = float("-inf"), []

    def look(self) -> bool:
        """Whether a VM or nova-compute is alive."""
        # Nova must not watch its VMs die, or it takes them for switched off: it is killed first.
        compute, vms = self._processes.of_unit(self._unit), self._processes.vms()
        self._seen = self._now(), [*compute, *vms]
        return bool(compute or vms)

    def kill(self) -> None:
        """Kill both, and keep nova-compute from starting."""
        self._permit.unlink(missing_ok=True)
        if self._now() - self._seen[0] > FRESH_SECONDS:
            self.look()
        for pid in self._seen[1]:
            try:
                self._kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                continue
        self._seen = float("-inf"), []

    def open(self) -> None:
        """Let nova-compute run. A restart of ours starts none that an operator has stopped."""
        if not self._permit.exists():
            self._permit.touch()
            self._start(self._unit)

    def restart(self) -> None:
        """Have the whole host start anew; may be repeated."""
        if self._now() - self._restarted >= AGAIN_SECONDS:
            self._restarted = self._now()
            threading.Thread(target=self._restart, name="restart", daemon=True).start()


@dataclass(frozen=True)
class Processes:
    """Reads what is mounted at `proc` and `cgroups`. Nothing here waits for a disk."""

    proc: Path = PROC
    cgroups: Path = CGROUPS

    def vms(self) -> list[int]:
        """The ids of all VMs that are alive, whoever has started them."""
        return [pid for pid in self.pids() if self.is_vm(pid)]

    def pids(self) -> list[int]:
        """The ids of all processes."""
        return [int(entry.name) for entry in os.scandir(self.proc) if entry.name.isdigit()]

    def is_vm(self, pid: int) -> bool:
        """Whether a process is a VM that is alive."""
        return self._lives(pid, only_vms=True)

    def vm_id(self, pid: int) -> str:
        """The UUID that a VM was started with; "" when it has none. This may hang."""
        words = self._arguments(pid)
        try:
            return words[words.index(b"-uuid") + 1].decode()
        except (ValueError, IndexError):
            return ""

    def is_probe(self, pid: int) -> bool:
        """Whether a QEMU process only reports its version or capabilities. This may hang.

        Nomad starts one every 30 s, and libvirt after an update. Neither has a guest.
        """
        words = self._arguments(pid)
        machines = [value for option, value in pairwise(words) if option == b"-machine"]
        return words == [b"--version"] or [each.split(b",")[0] for each in machines] == [b"none"]

    def _arguments(self, pid: int) -> list[bytes]:
        try:
            return (self.proc / str(pid) / "cmdline").read_bytes().rstrip(b"\0").split(b"\0")[1:]
        except OSError:
            return []

    def of_unit(self, unit: str) -> list[int]:
        """The ids of a service's living processes. One that runs in a container has none here."""
        return [pid for pid in set(self._listed(unit)) if self._lives(pid)]

    def _listed(self, unit: str) -> Iterator[int]:
        for folder in self._groups(f"{unit}.service"):
            try:
                pids = [int(line) for line in Path(folder, "cgroup.procs").read_text().split()]
            except OSError:  # the group has just ended
                continue
            yield from (pid for pid in pids if pid > 1)  # 0 is one that we cannot see

    def _groups(self, service: str) -> Iterator[str]:
        """The group of a service and those within it. `os.walk` passes over what ends meanwhile."""
        for hierarchy in HIERARCHIES:
            for folder, within, _ in os.walk(self.cgroups / hierarchy):
                if service in folder.split("/"):
                    yield folder
                else:  # slices may lie within slices; the rest would take long to look through
                    within[:] = [n for n in within if n == service or n.endswith(".slice")]

    def _lives(self, pid: int, *, only_vms: bool = False) -> bool:
        try:
            descriptor = os.open(f"{self.proc}/{pid}/stat", os.O_RDONLY)
        except OSError:
            return False
        try:
            content = os.read(descriptor, STAT_BYTES)
        except OSError:  # it has ended meanwhile
            return False
        finally:
            os.close(descriptor)
        return lives(content, only_vms=only_vms)


def lives(stat: bytes, *, only_vms: bool = False) -> bool:
    """Whether this text of /proc/PID/stat is of a process that can still do something.

    The first thread of a killed VM may have ended while another one still writes to a disk.
    """
    begin, end = stat.find(b"("), stat.rfind(b")")
    if only_vms and not is_vm_name(stat[begin + 1 : end]):
        return False
    words = stat[end + 1 :].split()
    if int(words[FLAGS]) & KERNEL_THREAD:
        return False
    return words[STATE] not in ENDED or int(words[THREADS]) > 1


def is_vm_name(name: bytes) -> bool:
    """Whether a process of this name is a VM."""
    return name.startswith(VM_PREFIXES) or name in VM_NAMES


class Roster:
    """Which VMs run here, by their ids, and which start of nova-compute: servers start no VM twice.

    The ids are in command lines, which can hang. So nobody waits for this, and what was not seen
    lately is told as unseen. `now` is a clock that nobody sets; `tell` is called when something has
    changed. `run` belongs to one thread, `seen` to any.
    """

    def __init__(
        self,
        unit: str,
        now: Callable[[], float],
        tell: Callable[[], None],
        processes: Processes | None = None,
        units: Path = UNITS,
    ) -> None:
        self._invocation = units / f"invocation:{unit}.service"
        self._now = now
        self._tell = tell
        self._processes = processes or Processes()
        self._born: dict[int, float] = {}
        self._names: dict[int, str] = {}
        self._all = float("-inf")
        self._seen: tuple[float, str, tuple[str, ...]] = float("-inf"), "", ()

    @property
    def seen(self) -> tuple[str, tuple[str, ...]]:
        """`Lease.compute` and `Lease.vms`."""
        moment, compute, vms = self._seen
        if self._now() - moment > OLD_SECONDS:
            return compute, (*vms, UNSEEN)
        return compute, vms

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Look until `stop` is set."""
        while not stop.is_set():
            beat(float("inf"))
            self.look()
            stop.wait(LOOK_SECONDS)

    def look(self) -> None:
        """Look once."""
        began = self._now()
        compute = self._compute()  # first: what it started before it ended is seen then
        pids = self._processes.pids()
        self._born = {pid: self._born.get(pid, began) for pid in pids}
        if began - self._all >= ALL_SECONDS:
            self._all, due = began, pids
        else:
            due = [
                pid
                for pid, born in self._born.items()
                if began - born < YOUNG_SECONDS or pid in self._names
            ]
        names = {
            pid: self._names.get(pid) or ending(self._processes.vm_id(pid))
            for pid in due
            if self._processes.is_vm(pid)
        }
        # A probe that has exited meanwhile has no command line, hence the second `is_vm`.
        self._names = {
            pid: name
            for pid, name in names.items()
            if name or (not self._processes.is_probe(pid) and self._processes.is_vm(pid))
        }
        vms = tuple(sorted(self._names.values()))
        before, self._seen = self._seen, (began, compute, vms)
        if before[1:] != self._seen[1:]:
            self._tell()

    def _compute(self) -> str:
        """systemd has another name for each time that it starts a unit."""
        try:
            return ending(str(self._invocation.readlink()))
        except OSError:
            return ""
