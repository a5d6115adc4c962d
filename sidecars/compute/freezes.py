"""Records which guests were asked to freeze, so that bob-agent can thaw those that stay frozen.

A freeze that timed out may still take effect, and its requester may die. The record is a file that
is named after the VM's id, and locked while the freeze is wanted.
"""

from __future__ import annotations

import fcntl
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

DIRECTORY = Path("/run/bob/frozen")
LOCK_SECONDS, RETRY_SECONDS = 60.0, 0.2


@contextmanager
def recorded(vm: str, directory: Path, seconds: float = LOCK_SECONDS) -> Iterator[Path]:
    """Create and lock a VM's record. Delete it only once the guest is known to be thawed.

    Raises `BlockingIOError` if another process still holds it after `seconds`.
    """
    directory.mkdir(parents=True, exist_ok=True)
    record, end = directory / vm, time.monotonic() + seconds
    while True:
        with record.open("a") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                if time.monotonic() >= end:
                    raise
            else:
                if Path(f"/proc/self/fd/{file.fileno()}").stat().st_nlink:  # or it was just deleted
                    yield record
                    return
        time.sleep(RETRY_SECONDS)


def ages(directory: Path = DIRECTORY) -> dict[str, float]:
    """Return the seconds since each recorded freeze was requested, by VM id."""
    found = {}
    for record in directory.glob("*"):
        with suppress(FileNotFoundError):
            found[record.name] = time.time() - record.stat().st_mtime
    return found
