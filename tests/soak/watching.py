"""Watches the sandbox's processes from outside: VMs that run twice, and growing memory."""

import csv
import re
import statistics
import time
from collections import Counter, defaultdict
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

from tests.bench import idle

VM_SECONDS, MEMORY_SECONDS = 1.0, 20.0
LEAST_MIB, LEAST_SHARE = 1.0, 0.02  # of growth from one quarter of a process's life to the next
LIBVIRT_STATES = "run/libvirt/qemu"


def quarters(samples):
    size = len(samples) // 4
    return [statistics.median(samples[n * size : (n + 1) * size]) for n in range(4)]


def keeps_growing(samples):
    """Return whether it grows in each quarter, at last at least half as fast as at first."""
    steps = [after - before for before, after in pairwise(quarters(samples))]
    return min(steps) > max(LEAST_MIB, LEAST_SHARE * samples[-1]) and steps[-1] > steps[0] / 2


class Watcher:
    def __init__(self, sandbox):
        self._sandbox = sandbox
        self.twice, self.seen, self.paused = defaultdict(list), set(), set()
        self.busy = Counter()  # the seconds that a VM's vCPUs have run or waited for a CPU
        self.memory = defaultdict(list)  # anonymous MiB, by program, PID and start time

    def watch_memory(self, log, over):
        """Sample every daemon, also into the CSV file `log`."""
        with log.open("w", buffering=1) as file:
            rows = csv.writer(file)
            rows.writerow(["time", "program", "pid", "MiB"])
            while not over.wait(MEMORY_SECONDS):
                for (pid, start), (name, _) in idle.processes(self._sandbox).items():
                    if name != idle.GUESTS and (kib := _status(pid, "RssAnon")):
                        self.memory[name, pid, start].append(mib := int(kib[0]) / 1024)
                        rows.writerow([time.strftime("%T"), name, pid, f"{mib:.1f}"])

    def watch_vms(self, over):
        """Record each VM whose vCPUs run in two processes, in two intervals in a row.

        A live migration's switchover falls into one interval. Before it, the paused target's vCPU
        threads use CPU for their own setup, so a process that libvirt has paused does not count.
        """
        before, suspects = {}, set()
        while not over.wait(VM_SECONDS):
            now = dict(_vcpu_times(idle.pids(self._sandbox)))
            active = {copy for copy, used in now.items() if used[0] > before.get(copy, used)[0]}
            for vm, pid in active:
                self.busy[vm] += (sum(now[vm, pid]) - sum(before[vm, pid])) / 1e9
            paused = {(vm, pid) for vm, pid in active if _is_paused(pid)}
            ran = [vm for vm, _ in active - paused]
            both = {vm for vm in ran if ran.count(vm) > 1}
            for vm in both & suspects:
                self.twice[vm].append(time.strftime("%T"))
            self.paused |= paused
            before, suspects, self.seen = now, both, self.seen | {*ran}


def _status(pid, field):
    """Return the words of a field in a process's status, or none if the process has ended."""
    with suppress(OSError):
        if found := re.search(rf"(?m)^{field}:(.*)", Path(f"/proc/{pid}/status").read_text()):
            return found[1].split()
    return []


def _is_paused(pid):
    """Return whether libvirt on a QEMU's host records this very process as paused."""
    with suppress(OSError, IndexError):
        state = rf"<domstatus state='paused' [^>]*pid='{_status(pid, 'NSpid')[-1]}'"
        files = Path(f"/proc/{pid}/root", LIBVIRT_STATES).glob("*.xml")
        return any(re.search(state, each.read_text()) for each in files)
    return False


def _vcpu_times(pids):
    """Yield each QEMU's VM and PID, and the nanoseconds that its vCPUs have run and waited."""
    for process in (Path("/proc", pid) for pid in pids):
        with suppress(OSError, ValueError):
            if (process / "comm").read_text().startswith("qemu-system"):
                argv = (process / "cmdline").read_text().split("\0")
                threads = (e for e in process.glob("task/*") if "CPU" in (e / "comm").read_text())
                times = [(each / "schedstat").read_text().split() for each in threads]
                used = [sum(int(each[column]) for each in times) for column in (0, 1)]
                yield (argv[argv.index("-uuid") + 1], process.name), used
