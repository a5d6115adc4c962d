"""The faults that keep a live host from running VMs: healthcheck writes them, compute HA reads."""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path

from bob.daemon.codec import Unreadable, dump, load

FILE = Path("/run/bob/healthcheck/faults.json")
STORAGE, SWITCH = "Ceph I/O", "ovs-vswitchd"
VALID_SECONDS = 60.0


@dataclass(frozen=True, slots=True)
class HostFaults:
    """The faults that healthcheck has found on this host.

    `faults` names the broken components. `storage_ok` means that Ceph has responded continuously
    for longer than it takes to report `STORAGE`, so this host is a witness that Ceph itself works.
    `written` is a monotonic timestamp.
    """

    faults: tuple[str, ...] = ()
    storage_ok: bool = False
    written: float = 0.0


def write(found: HostFaults, now: float, file: Path = FILE) -> None:
    """Replace the faults file atomically. Raises `OSError`."""
    new = file.with_suffix(".new")
    new.write_bytes(dump(replace(found, written=now)))
    new.replace(file)


def read(now: float, file: Path = FILE) -> HostFaults:
    """Return healthcheck's latest report, or an empty one if it is missing, damaged or stale."""
    try:
        found = load(HostFaults, file.read_bytes())
    except (OSError, Unreadable):
        return HostFaults()
    return found if 0 <= now - found.written <= VALID_SECONDS else HostFaults()
