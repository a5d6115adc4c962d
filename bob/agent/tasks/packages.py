"""Install Debian packages on this host.

args      {"names": [...], "mask": [...]}: packages, and their units that must never start
          {"programs": [{"program", "name", "disable", "mask"}]}: as `packages` in service.yaml
result    {}

apt runs in a transient unit, because bob-agent may restart meanwhile and its memory limit is too
low for apt.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from bob.agent.machine import Machine
from bob.agent.work import Work
from bob.clients.ssh import Result
from bob.errors import Temporary
from bob.machine.programs import attempt
from bob.provision.host import packages
from bob.waiting import Deadline

NAME = "packages"
LOOK_SECONDS = 60.0
STOP_SECONDS = 120.0


@dataclass(frozen=True)
class _Here:
    """Adapts the local host to the interface that `packages.install` expects."""

    name: str

    def run(self, script: str, *, timeout: float, check: bool) -> Result:
        ended = attempt(
            "systemd-run", "--quiet", "--collect", "--wait", "--pipe", "sh", "-s",
            text=script, seconds=timeout,
        )  # fmt: skip
        if check and ended.code:
            raise Temporary(f"{self.name}: {ended.errors.strip()}")
        return Result(ended.code, ended.output, ended.errors)


def run(work: Work) -> dict[str, Any]:
    """Install the missing packages. Raises `NotInstallable` with the cause and a fix."""
    absent = [each for each in work.args.get("programs", ()) if not _has(each["program"])]
    for unit in (*work.names("mask"), *(each["mask"] for each in absent if each.get("mask"))):
        work.machine.run("systemctl", "mask", "--now", unit, timeout=LOOK_SECONDS)
        work.machine.run("systemctl", "reset-failed", unit, timeout=LOOK_SECONDS)
    names = (*work.names("names"), *(each["name"] for each in absent))
    if not names:
        return {}
    install(work.machine, work.node, names, work.deadline, work.say)
    for unit in filter(None, (each["disable"] for each in absent)):
        work.machine.run("systemctl", "disable", "--now", unit, timeout=STOP_SECONDS)
    return {}


def install(
    machine: Machine,
    node: str,
    names: Sequence[str],
    deadline: Deadline,
    say: Callable[[str], None] = lambda _: None,
) -> None:
    """Install those that are missing. NFS packages bring rpcbind, which NFS 4 does not need."""
    known = machine.run(
        "dpkg-query", "-W", "-f", "${Package} ${db:Status-Status}\n", *names, timeout=LOOK_SECONDS
    )
    there = {line.split()[0] for line in known.output.splitlines() if line.endswith(" installed")}
    if any(each.startswith("nfs-") for each in names) and not _has("rpcbind"):
        machine.run("systemctl", "mask", "rpcbind.socket", "rpcbind.service", timeout=LOOK_SECONDS)
    packages.install(_Here(node), sorted(set(names) - there), say, deadline)


def _has(program: str) -> bool:
    return shutil.which(program, path=f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin") is not None
