"""Finds an emulated host's processes by their cgroup.

All of them are visible in the machine's /proc. In both cgroup v1 and v2, the paths in
/proc/PID/cgroup name the sandbox, host and unit: /bob-NAME/n2/payload/system.slice/x.service.
"""

from __future__ import annotations

import contextlib
import os
import re
import signal
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from bob.errors import UsageError
from bob.machine.programs import run
from bob.sandbox.layout import NodeLayout

_UNIT = re.compile(r"\.(service|scope|socket|mount|slice)$")
_COMM_LENGTH = 15  # the kernel truncates process names to this length
_COMMAND_SECONDS = 60.0


@dataclass(frozen=True)
class HostProcess:
    """One process inside a host."""

    pid: int
    """The PID on the machine."""
    inner_pids: tuple[int, ...]
    """The PID in the host, then in its container if it runs in one."""
    cgroups: tuple[str, ...]
    """The cgroup path in each hierarchy, relative to the host's cgroup."""
    name: str
    """The program's base name, or the kernel's `comm` name."""
    state: str
    """R, S, D, T (stopped), Z …"""

    def matches(self, pattern: str) -> bool:
        """Match against a full systemd unit name (`ssh.service`) or an exact process name."""
        if is_unit(pattern):
            return any(pattern in path.split("/") for path in self.cgroups)
        return self.name == pattern


def is_unit(pattern: str) -> bool:
    """Whether the pattern names a systemd unit."""
    return _UNIT.search(pattern) is not None


def of_host(node: NodeLayout) -> list[HostProcess]:
    """List the host's live processes; empty if it is powered off."""
    return [process for process in _all(node) if process.state != "Z"]


def matching(node: NodeLayout, pattern: str) -> list[HostProcess]:
    """List the host's processes that match a unit or process name."""
    return [process for process in of_host(node) if process.matches(pattern)]


def init(node: NodeLayout) -> HostProcess | None:
    """Return the host's PID 1, or None if the host is powered off."""
    for process in of_host(node):
        if process.inner_pids == (1,):
            return process
    return None


def require_init(node: NodeLayout) -> HostProcess:
    """Return the host's PID 1. Raises `UsageError` if the host is powered off."""
    if found := init(node):
        return found
    raise UsageError(
        f"{node.name} is powered off",
        cure=f"bob sandbox fault power {node.name} on --name {node.sandbox}",
    )


def send(processes: Iterable[HostProcess], number: signal.Signals) -> None:
    """Send a signal to the processes, ignoring any that have exited."""
    for process in processes:
        with contextlib.suppress(ProcessLookupError):
            os.kill(process.pid, number)


def execute(node: NodeLayout, command: Sequence[str]) -> str:
    """Run a command inside the running host as root, return its stdout. Raises `BobError`."""
    pid = require_init(node).pid
    enter = ["nsenter", f"--target={pid}", "--mount", "--uts", "--ipc", "--net", "--pid", "--"]
    return run(*enter, *command, seconds=_COMMAND_SECONDS)


def _all(node: NodeLayout) -> Iterator[HostProcess]:
    mark = f"/{node.cgroup}/"
    for folder in Path("/proc").iterdir():
        if not folder.name.isdigit():
            continue
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            inside = tuple(
                line.partition(mark)[2]
                for line in (folder / "cgroup").read_text().splitlines()
                if mark in line
            )
            if not inside:
                continue
            status = dict(
                line.split(":\t", 1) for line in (folder / "status").read_text().splitlines()
            )
            pids = tuple(int(pid) for pid in status["NSpid"].split())
            if len(pids) > 1:  # skip the container manager, which runs outside the host
                name = _name(folder, status["Name"])
                yield HostProcess(pids[0], pids[1:], inside, name, status["State"][0])


def _name(folder: Path, comm: str) -> str:
    """Return the process name, restoring it from argv[0] if the kernel truncated it."""
    if len(comm) < _COMM_LENGTH:
        return comm
    first = (folder / "cmdline").read_bytes().split(b"\0")[0].decode(errors="replace")
    program = first.rpartition("/")[2]
    return program if program.startswith(comm) else comm
