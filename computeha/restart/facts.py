"""The record of a VM's crash, and the hosts' reports about their VMs."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass

from computeha.model import Lease, ending


class Recovery(enum.StrEnum):
    """A VM's recovery state since its crash."""

    DOWN = "down"
    RUNNING = "running"
    OFF = "off"
    """The VM is meant to stay off."""
    FAILED = "failed"
    """Compute HA has given up; the VM must be started manually."""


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
        """When the leader learned of the crash."""
        return self.times[-1]


@dataclass(frozen=True, slots=True)
class Hosts:
    """The fresh `leases`, and the `serving` hosts: in service, open and not in maintenance."""

    leases: Mapping[str, Lease]
    serving: frozenset[str]

    def running(self, vm: str) -> str:
        """Return the host that runs the VM, or ""."""
        return next((host for host, each in self.leases.items() if ending(vm) in each.vms), "")

    def crashed(self) -> dict[str, str]:
        """Map each crashed VM to the serving host that reports it."""
        return {vm: host for host in sorted(self.serving) for vm in self.leases[host].crashed}
