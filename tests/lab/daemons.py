"""Finds the daemons that Bob runs on a sandbox host: systemd units and Nomad's tasks."""

import re
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from bob.sandbox.faults import processes

MAIN_PIDS = "systemctl show -p Id,MainPID '*.service'"
# All other units count, so that a new daemon cannot be overlooked.
OF_DEBIAN = re.compile(
    r"systemd-.*|dbus|ssh|cron|polkit|uuidd|user@.*|.*getty.*|virtl.*d|ceph-crash"
)


@dataclass(frozen=True, order=True)
class Daemon:
    """A unit, or a task of the job `name`."""

    name: str
    task: str = ""

    def __str__(self):
        return f"{self.name}/{self.task}" if self.task else self.name


def on(node) -> dict[Daemon, list[processes.HostProcess]]:
    """Return each unit's main process, and all processes of each task."""
    every = {each.pid: each for each in processes.of_host(node)}
    found = defaultdict(list)
    for pid, task in _tasks(every).items():
        found[task].append(every[pid])
    inside = {each.inner_pids[0]: each for each in every.values()}
    for block in processes.execute(node, ["sh", "-c", MAIN_PIDS]).strip().split("\n\n"):
        unit = dict(line.split("=") for line in block.splitlines())
        name, main = unit["Id"].removesuffix(".service"), inside.get(int(unit["MainPID"]))
        if main and not OF_DEBIAN.fullmatch(name):
            found[Daemon(re.sub(r"bns\w{12}", "netns", name))].append(main)
    return dict(found)


def _tasks(pids) -> dict[int, Daemon]:
    """A process belongs to the task that its environment, or that of an ancestor, names."""
    parents, named = {}, {}
    for pid in pids:
        with suppress(OSError):
            parents[pid] = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])
            lines = Path(f"/proc/{pid}/environ").read_text(errors="replace").split("\0")
            variables = dict(line.partition("=")[::2] for line in lines)
            if "NOMAD_TASK_NAME" in variables:
                named[pid] = Daemon(variables["NOMAD_JOB_NAME"], variables["NOMAD_TASK_NAME"])
    found = {}
    for pid in parents:
        ancestor = pid
        while ancestor in parents and ancestor not in named:
            ancestor = parents[ancestor]
        if ancestor in named:
            found[pid] = named[ancestor]
    return found
