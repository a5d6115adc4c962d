"""Watches the sandbox's processes from outside: VMs that run twice, and growing memory."""

import re
import statistics
import time
from collections import defaultdict
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

from tests.bench import idle

VM_SECONDS, MEMORY_SECONDS = 1.0, 20.0
LEAST_MIB, LEAST_SHARE = 1.0, 0.02  # of growth from one quarter of a process's life to the next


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
        self.twice, self.seen = defaultdict(list), set()
        self.memory = defaultdict(list)  # anonymous MiB, by program, PID and start time

    def watch_memory(self, over):
        while not over.wait(MEMORY_SECONDS):
            for key, (name, _) in idle.processes(self._sandbox).items():
                with suppress(OSError, TypeError):
                    kib = re.search(
                        r"RssAnon:\s+(\d+)", Path(f"/proc/{key[0]}/status").read_text()
                    )[1]
                    if name != idle.GUESTS:
                        self.memory[name, *key].append(int(kib) / 1024)

    def watch_vms(self, over):
        """A live migration has two processes, but their vCPUs share at most one interval."""
        before, suspects = {}, set()
        while not over.wait(VM_SECONDS):
            now = dict(_vcpu_times())
            ran = [vm for (vm, pid), used in now.items() if used > before.get((vm, pid), used)]
            both = {vm for vm in ran if ran.count(vm) > 1}
            for vm in both & suspects:
                self.twice[vm].append(time.strftime("%T"))
            before, suspects, self.seen = now, both, self.seen | {*ran}


def _vcpu_times():
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError, ValueError):
            if (process / "comm").read_text().startswith("qemu-system"):
                argv = (process / "cmdline").read_text().split("\0")
                threads = (e for e in process.glob("task/*") if "CPU" in (e / "comm").read_text())
                used = sum(int((each / "schedstat").read_text().split()[0]) for each in threads)
                yield (argv[argv.index("-uuid") + 1], process.name), used
