"""The history of VMs that QEMU paused and their host then resumed or reset."""

from __future__ import annotations

from dataclasses import dataclass

from bob.clients.consul import Consul
from bob.daemon.codec import Shelf, dump
from bob.keys import HEALTH_PAUSES

IO_ERROR, WATCHDOG = "ioerror", "watchdog"  # libvirt's pause reasons
KEPT = 20  # pauses per host


@dataclass(frozen=True, slots=True)
class Pause:
    """One VM pause. `at` is the Unix time when the host noticed, `back` when the VM ran again."""

    vm: str
    reason: str
    at: float
    back: float


@dataclass(frozen=True, slots=True)
class Pauses:
    """The pauses on one host, oldest first."""

    pauses: tuple[Pause, ...] = ()


def append(consul: Consul, host: str, pause: Pause) -> None:
    """Add a pause to a host's record, unless it is already there. Raises `BobError`."""
    entry = consul.kv.get(HEALTH_PAUSES + host)
    known = Shelf(Pauses, HEALTH_PAUSES).read([entry] if entry else []).get(host, Pauses()).pauses
    if pause not in known:
        consul.kv.put(HEALTH_PAUSES + host, dump(Pauses((*known, pause)[-KEPT:])))


def read_all(consul: Consul) -> dict[str, Pauses]:
    """Return the records by host."""
    return Shelf(Pauses, HEALTH_PAUSES).read(consul.kv.list(HEALTH_PAUSES))
