"""The record of a VM's crash, and what the hosts say of that VM."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass

from computeha.model import Lease, ending


class Recovery(enum.StrEnum):
    """What has become of a VM since its crash."""

    DOWN = "down"
    RUNNING = "running"
    OFF = "off"
    """It is meant to stay off."""
    FAILED = "failed"
    """Compute HA has given up; it must be started manually."""


@dataclass(frozen=True, slots=True)
class Crash:
    """A VM's latest crash. `times` has the Unix time of each recent one, and ends with this one.

    `tries` counts the restarts that were requested. `back` is when it ran again, `why` the reason
    for which it stays off, and `moved` whether a live migration was requested afterwards.
    """

    vm: str
    host: str
    times: tuple[float, ...]
    name: str = ""
    recovery: Recovery = Recovery.DOWN
    tries: int = 0
    back: float = 0.0
    why: str = ""
    moved: bool = False

    @property
    def at(self) -> float:
        """When the leader learned of it."""
        return self.times[-1]


@dataclass(frozen=True, slots=True)
class Hosts:
    """The `leases` that were heard just now, and the hosts that are `serving`: in service, open and
    not in maintenance."""

    leases: Mapping[str, Lease]
    serving: frozenset[str]

    def running(self, vm: str) -> str:
        """The host that runs a VM, or ""."""
        return next((host for host, each in self.leases.items() if ending(vm) in each.vms), "")

    def crashed(self) -> dict[str, str]:
        """A serving host for each VM that has crashed there."""
        return {vm: host for host in sorted(self.serving) for vm in self.leases[host].crashed}
