"""Finds the Nomad tasks of this host that have no port to check, and promise to wake up regularly.

Such a task has `BOB_NEVER_IDLE=1` in its environment.
"""

from __future__ import annotations

import os
import signal
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from healthcheck.supervision.daemons import cpu_time
from healthcheck.supervision.decide import Look, Policy

PROC = Path("/proc")
MARK = b"BOB_NEVER_IDLE=1"
SCAN_SECONDS = 30.0
POLICY = Policy(task=True)
PARENT, STARTED = 1, 19  # fields of /proc/PID/stat after the name


class Process(NamedTuple):
    """A process, identified by pid and start time because pids are reused."""

    pid: int
    started: int


class Tasks:
    """Tracks the processes of the supervised Nomad tasks.

    `scan` runs in its own thread, because reading a hung process's environment can block.
    """

    def __init__(self) -> None:
        self._names: dict[Process, str] = {}
        self._seen: set[Process] = set()
        self._members: Mapping[str, list[Process]] = {}

    def scan(self) -> float:
        """Find each task's processes, the oldest first; return the seconds until the next scan."""
        parents, names = dict(_processes()), {}
        for each in parents:
            name = self._names[each] if each in self._names else _task_of(each.pid)
            if name or each in self._seen:  # a new process may not have called exec yet
                names[each] = name
        by_pid, members = {each.pid: each for each in parents}, defaultdict(list)
        for each in sorted(parents, key=lambda each: (each.started, each.pid)):
            # Workers overwrite their environment with a process title.
            parent = by_pid.get(parents[each])
            if name := names.get(each) or (names.get(parent, "") if parent else ""):
                names[each] = name
                members[name].append(each)
        self._names, self._seen, self._members = names, set(parents), dict(members)
        return SCAN_SECONDS

    def look(self) -> Iterator[Look]:
        """Probe each task. One that has lost a process since the scan counts as starting."""
        for name, members in self._members.items():
            try:
                cpu = sum(cpu_time(each.pid) for each in members)
            except OSError:
                yield Look(name, POLICY, "activating")
            else:
                yield Look(name, POLICY, "active", members[0].pid, cpu)

    def kill(self, name: str) -> None:
        """Kill a task's processes; Nomad restarts it."""
        for each in self._members.get(name, ()):
            with suppress(OSError):
                if _stat(each.pid)[0] == each:
                    os.kill(each.pid, signal.SIGKILL)


def _processes() -> Iterator[tuple[Process, int]]:
    for entry in os.scandir(PROC):
        if entry.name.isdigit():
            with suppress(OSError):
                yield _stat(int(entry.name))


def _stat(pid: int) -> tuple[Process, int]:
    """Return the process, and its parent's id. Raises `OSError`."""
    fields = (PROC / f"{pid}/stat").read_bytes().rpartition(b")")[2].split()
    if fields[0] == b"Z":
        raise ProcessLookupError(pid)
    return Process(pid, int(fields[STARTED])), int(fields[PARENT])


def _task_of(pid: int) -> str:
    """Return "job/task" if the process is marked."""
    try:
        if (PROC / f"{pid}/comm").read_bytes().startswith((b"qemu", b"kvm")):
            return ""
        lines = (PROC / f"{pid}/environ").read_bytes().split(b"\0")
    except OSError:
        return ""
    if MARK not in lines:
        return ""
    found = dict(line.decode(errors="replace").partition("=")[::2] for line in lines)
    job, task = found.get("NOMAD_JOB_NAME"), found.get("NOMAD_TASK_NAME")
    return f"{job}/{task}" if job and task else ""
