"""Transient systemd units in a namespace. They outlive Nomad, but no reboot."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from sidecars.netns.namespace import Namespace
from sidecars.netns.records import digest
from sidecars.runtime.process import run

INVOCATIONS = Path("/run/systemd/units")
SLICE = "bobnetns"
# Under contention, all projects together get less CPU than the host's services or its VMs.
ALL_PROJECTS = "MemoryMax=25%", "CPUWeight=50"
CONFINED = (
    "NoNewPrivileges=yes", "ProtectSystem=strict", "ProtectHome=yes", "TasksMax=256",
    "Restart=always", "RestartSec=1", "StartLimitIntervalSec=0", "TimeoutStopSec=3",
    "LogRateLimitIntervalSec=1min", "LogRateLimitBurst=200",
)  # fmt: skip


@dataclass(frozen=True)
class Limits:
    """What one project may use on a host. `memory` is in MiB; `connections` is per balancer."""

    cores: int
    memory: int
    connections: int


def slice_of(project: str, limits: Limits) -> str:
    """Limit a project's slice, and return its name."""
    name = f"{SLICE}-{digest(project)}.slice"
    own = f"CPUQuota={100 * limits.cores}%", f"MemoryMax={limits.memory}M"
    run("systemctl", "set-property", "--runtime", f"{SLICE}.slice", *ALL_PROJECTS)
    run("systemctl", "set-property", "--runtime", name, *own)
    return name


def has_stopped_parent(pid: str) -> bool:
    """Return whether a worker's master process is stopped, and so would ignore a reload."""

    def fields(of: str) -> list[str]:
        return Path("/proc", of, "stat").read_text().rpartition(")")[2].split()

    with suppress(OSError):
        return fields(fields(pid)[1])[0] == "T"
    return False


@dataclass(frozen=True)
class Unit:
    """One program of a namespace."""

    namespace: Namespace
    program: str

    @property
    def name(self) -> str:
        return f"bob-{self.namespace.name}-{self.program}.service"

    @property
    def running(self) -> bool:
        """Whether systemd has it running. This starts no process."""
        return (INVOCATIONS / f"invocation:{self.name}").is_symlink()

    def start(self, argv: list[str], *properties: str, inside: bool = True) -> None:
        """Start or restart it, in its namespace unless told otherwise. Raises `OSError`."""
        self.stop()
        place = (
            *[f"NetworkNamespacePath={self.namespace.path}"] * inside,
            f"ReadWritePaths={self.namespace.directory}",
        )
        options = (f"--property={each}" for each in (*CONFINED, *place, *properties))
        run("systemd-run", "--quiet", "--collect", f"--unit={self.name}", *options, *argv)

    def signal(self, name: str) -> None:
        run("systemctl", "kill", "--kill-who=main", f"--signal={name}", self.name)

    def stop(self) -> None:
        with suppress(OSError):  # it is not loaded
            run("systemctl", "stop", self.name)
