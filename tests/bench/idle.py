"""Idle CPU of a sandbox by program: python -m tests.bench.idle NAME [SECONDS].

The total is what the kernel charged to the hosts' cgroups. Processes that lived through the whole
measurement are listed by program; the remainder is what short-lived processes took.
"""

from __future__ import annotations

import os
import re
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import bob.sandbox
from bob.sandbox.record import Sandbox

SECONDS = 60.0
HERTZ = os.sysconf("SC_CLK_TCK")
SHORT_LIVED, GUESTS = "short-lived processes", "qemu"
SMALLEST = 0.2  # percent of a core; less is summed up
# The first pattern that matches a command line names its program; else the kernel's name does.
PROGRAMS = {
    r"consul agent.*consul-(\w+)": r"consul \1",
    r"/nomad (logmon|docker_logger|executor|agent)": r"nomad \1",
    r"--part (\w+)": r"\1",
    r"bob-agent|bob\.agent": "bob-agent",
    r"qemu-system": GUESTS,
    r"beam\.smp|erl_child_setup|epmd|inet_gethost": "rabbitmq",
    r"galera_bootstrap": "galera sidecar",
    r"jobs\.(\w+)": r"\1 sidecar",
    r"(?:supervisor|/local/start)\.py \S+ (\S+)": r"\1",
    r"/((?:nova|neutron|keystone|placement|glance|cinder|heat)-[\w-]+)": r"\1",
    r"keystone_wsgi": "keystone",
    r"fake/compute\.py": "nova-compute",
    r"openstack-dashboard": "horizon",
    r"^\S*python.*/(\w+\.py)": r"\1",
}


def program(command: str, name: str) -> str:
    """What a process is listed as."""
    for pattern, label in PROGRAMS.items():
        if found := re.search(pattern, command):
            return found.expand(label)
    return name


def sample(sandbox: Sandbox) -> tuple[float, dict[tuple[str, str], tuple[str, float]]]:
    """CPU seconds of all hosts, and of each process by its id and start time."""
    groups = (sandbox.hierarchies.unified_dir(node.cgroup) for node in sandbox.nodes)
    total = sum(int((group / "cpu.stat").read_text().split()[1]) for group in groups)
    return total / 1e6, processes(sandbox)


def pids(sandbox: Sandbox) -> list[str]:
    """List the processes of all hosts, which may lose power meanwhile."""
    found = []
    for node in sandbox.nodes:
        for group, _, _ in os.walk(sandbox.hierarchies.unified_dir(node.cgroup)):
            with suppress(OSError):
                found += Path(group, "cgroup.procs").read_text().split()
    return found


def processes(sandbox: Sandbox) -> dict[tuple[str, str], tuple[str, float]]:
    """Return each process's program and CPU seconds."""
    found = {}
    for pid in pids(sandbox):
        found |= _process(pid)
    return found


def _process(pid: str) -> dict[tuple[str, str], tuple[str, float]]:
    try:
        head, _, tail = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")
        command = Path(f"/proc/{pid}/cmdline").read_text(errors="replace").replace("\0", " ")
    except OSError:  # it has ended
        return {}
    fields = tail.split()
    seconds = (int(fields[11]) + int(fields[12])) / HERTZ
    return {(pid, fields[19]): (program(command, head.partition("(")[2]), seconds)}


@contextmanager
def profile(sandbox: Sandbox) -> Iterator[Counter[str]]:
    """Percent of one core by program, without guests. The counter is filled at the end."""
    used: Counter[str] = Counter()
    total, before = sample(sandbox)
    began = time.monotonic()
    yield used
    later, after = sample(sandbox)
    scale = 100 / (time.monotonic() - began)
    for key in before.keys() & after.keys():
        used[after[key][0]] += (after[key][1] - before[key][1]) * scale
    used[SHORT_LIVED] = max((later - total) * scale - used.total(), 0.0)
    del used[GUESTS]


def measure(sandbox: Sandbox, seconds: float = SECONDS) -> Counter[str]:
    """The profile of some seconds."""
    with profile(sandbox) as used:
        time.sleep(seconds)
    return used


def show(used: Counter[str]) -> None:
    """Print the table."""
    print(f"idle CPU: {used.total():.1f} % of a core")
    for name, share in used.most_common():
        if share >= SMALLEST:
            print(f"  {share:5.1f}  {name}")
    print(f"  {sum(s for s in used.values() if s < SMALLEST):5.1f}  all others", flush=True)


if __name__ == "__main__":
    show(measure(bob.sandbox.load(sys.argv[1]), *map(float, sys.argv[2:3])))
