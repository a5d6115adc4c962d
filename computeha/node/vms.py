"""Detects, kills and re-enables this host's VMs and nova-compute.

nova-compute's systemd unit is conditional on a permit file. So after a reboot or after killing its
VMs, a host runs no nova-compute until it is unfenced.

VM processes are identified from /proc/PID/stat alone: reading a process's command line or
executable can block for as long as the process hangs on a dead disk. libvirt is never asked, since
it may hang with them.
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

PERMIT = "open"  # in the run directory, so it never survives a reboot
FRESH_SECONDS = 0.1
START_SECONDS = 30.0
BUSY_SECONDS = 380.0  # how long to retry systemd, which may be busy just after boot
PAUSE = 5.0
AGAIN_SECONDS = 600.0  # between reboot requests; other services may be slow to stop
PROC, CGROUPS = Path("/proc"), Path("/sys/fs/cgroup")
HIERARCHIES = ("", "systemd", "unified")  # where systemd keeps its units: cgroup v2, v1, both
VM_NAMES = (b"qemu-kvm", b"kvm")  # the kernel keeps 15 bytes of a name
VM_PREFIXES = (b"qemu-system-", b"qemu:")  # the second with `set_process_name` in qemu.conf
STAT_BYTES = 1024
STATE, FLAGS, THREADS = 0, 6, 17  # field indexes after the name; see proc(5)
ENDED = (b"Z", b"X")
KERNEL_THREAD = 0x00200000  # PF_KTHREAD of the kernel's sched.h
UNITS = Path("/run/systemd/units")
LOOK_SECONDS = 1.0
OLD_SECONDS = 4.0  # older results may be stale
YOUNG_SECONDS = 60.0  # libvirt's child turns into a VM only when its disks and locks are ready
ALL_SECONDS = 10.0  # between full scans, since a large host has thousands of processes


def start_unit(unit: str) -> None:
    """Start a systemd unit from a background thread, since systemd may be slow."""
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
    """Request a clean reboot from systemd. A failure is logged, for a later call to retry."""
    try:
        run("systemctl", "reboot", "--no-block", seconds=START_SECONDS)
    except BobError as error:
        logs.get().error("cannot reboot this host", error=str(error), cure="Reboot it by hand.")


class HostVms:
    """The real `host_agent.Vms`. `now` is monotonic; `kill` and `start` perform the actions."""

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
        # nova-compute is killed first: if it saw its VMs die, it would mark them as stopped.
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
        """Allow nova-compute to run, starting it only if the permit was missing.

        Restarting this daemon therefore does not undo an operator's stop of nova-compute.
        """
        if not self._permit.exists():
            self._permit.touch()
            self._start(self._unit)

    def restart(self) -> None:
        """Reboot the host. Idempotent."""
        if self._now() - self._restarted >= AGAIN_SECONDS:
            self._restarted = self._now()
            threading.Thread(target=self._restart, name="restart", daemon=True).start()


@dataclass(frozen=True)
class Processes:
    """Process inspection through the `proc` and `cgroups` mounts; non-blocking unless noted."""

    proc: Path = PROC
    cgroups: Path = CGROUPS

    def vms(self) -> list[int]:
        """Return the PIDs of all live VMs, however they were started."""
        return [pid for pid in self.pids() if self.is_vm(pid)]

    def pids(self) -> list[int]:
        """Return the PIDs of all processes."""
        return [int(entry.name) for entry in os.scandir(self.proc) if entry.name.isdigit()]

    def is_vm(self, pid: int) -> bool:
        """Whether the process is a live VM."""
        return self._lives(pid, only_vms=True)

    def vm_id(self, pid: int) -> str:
        """Return the UUID on a VM's command line, or "" if it has none. This may hang."""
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
        """Return a service's live PIDs. Finds none for a service that runs in a container."""
        return [pid for pid in set(self._listed(unit)) if self._lives(pid)]

    def _listed(self, unit: str) -> Iterator[int]:
        for folder in self._groups(f"{unit}.service"):
            try:
                pids = [int(line) for line in Path(folder, "cgroup.procs").read_text().split()]
            except OSError:  # the cgroup has just been removed
                continue
            yield from (pid for pid in pids if pid > 1)  # 0 is a process that we cannot see

    def _groups(self, service: str) -> Iterator[str]:
        """Yield a service's cgroup and its descendants. `os.walk` skips any that vanish."""
        for hierarchy in HIERARCHIES:
            for folder, within, _ in os.walk(self.cgroups / hierarchy):
                if service in folder.split("/"):
                    yield folder
                else:  # slices may be nested; searching the rest would be slow
                    within[:] = [n for n in within if n == service or n.endswith(".slice")]

    def _lives(self, pid: int, *, only_vms: bool = False) -> bool:
        try:
            descriptor = os.open(f"{self.proc}/{pid}/stat", os.O_RDONLY)
        except OSError:
            return False
        try:
            content = os.read(descriptor, STAT_BYTES)
        except OSError:  # the process has just exited
            return False
        finally:
            os.close(descriptor)
        return lives(content, only_vms=only_vms)


def lives(stat: bytes, *, only_vms: bool = False) -> bool:
    """Return whether this /proc/PID/stat content belongs to a process that can still act.

    A killed VM's main thread may have exited while another thread is still writing to a disk.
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
    """Tracks the running VMs and the nova-compute instance, so that no VM is started twice.

    VM ids come from command lines, and reading those can hang. So nothing waits for this thread,
    and a stale list is marked with `UNSEEN`. `now` is a monotonic clock; `tell` is called on each
    change. Call `run` from one thread; `seen` is thread-safe.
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
        """The values for `Lease.compute` and `Lease.vms`."""
        moment, compute, vms = self._seen
        if self._now() - moment > OLD_SECONDS:
            return compute, (*vms, UNSEEN)
        return compute, vms

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Poll until `stop` is set."""
        while not stop.is_set():
            beat(float("inf"))
            self.look()
            stop.wait(LOOK_SECONDS)

    def look(self) -> None:
        """Scan the processes once and update the list."""
        began = self._now()
        compute = self._compute()  # read first, so the scan sees all VMs of an earlier instance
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
        """Return the suffix of nova-compute's systemd invocation id, new at every start."""
        try:
            return ending(str(self._invocation.readlink()))
        except OSError:
            return ""
