"""The record of a host failure in Consul."""

from __future__ import annotations

from dataclasses import dataclass

from bob.alerts.model import Incident
from bob.clients.consul import Consul
from bob.daemon.codec import Shelf
from bob.keys import INCIDENTS


@dataclass(frozen=True)
class Failure:
    """One host failure.

    `fenced` means that compute HA took the host out of service. `ended` is Unix time, or 0 while
    the failure is ongoing.
    """

    host: str
    cause: str
    incident: Incident
    rehearsal: bool = False
    fenced: bool = False
    ended: float = 0.0

    @property
    def evacuation(self) -> float | None:
        """Seconds until the last VM had restarted on another host; None if none has."""
        moved = [vm.back for vm in self.incident.vms.values() if vm.host not in ("", self.host)]
        return max(moved) - self.incident.since if moved and not self.incident.live else None


def read_all(consul: Consul) -> dict[str, Failure]:
    """Return all recorded failures by id, oldest first."""
    return Shelf(Failure, INCIDENTS).read(consul.kv.list(INCIDENTS))
