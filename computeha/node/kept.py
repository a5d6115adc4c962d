"""Host state that persists across daemon restarts or reboots.

The files are small and allocated once, so they can be updated while the disk is full.
"""

from __future__ import annotations

import errno
import json
import os
import struct
import time
import zlib
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Generic, TypeVar

from bob import logs
from bob.daemon.codec import SCHEMA, Unreadable, dump, load
from bob.errors import BobError, Permanent
from computeha.model import Phase
from computeha.node.decide import State

KERNEL_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
SIZE = 4096  # one page, which is written atomically
HEAD = struct.Struct("!II")  # length and checksum of what follows
NOTHING = b"null"

T = TypeVar("T")


class Damaged(Permanent):
    """A state file is corrupt or unreadable."""


class Kept(Generic[T]):
    """A dataclass persisted in the file `path`. With `durable`, it survives a power loss.

    To allow upgrades and downgrades of the daemon, missing fields are taken from `default` and
    unknown ones are ignored.
    """

    def __init__(self, default: T, path: Path, *, durable: bool = False) -> None:
        self._default = default
        self._path = path
        self._durable = durable

    def load(self) -> T | None:
        """Return the stored value, or None if there is none or this version cannot parse it.

        Raises `Damaged`.
        """
        try:
            content = self._path.read_bytes()
        except FileNotFoundError:
            return None
        except OSError as error:
            raise Damaged(f"{self._path}: {error.strerror}") from None
        if len(content) < SIZE:
            raise Damaged(f"{self._path} is truncated")
        length, checksum = HEAD.unpack_from(content)
        text = content[HEAD.size : HEAD.size + length]
        if not text or zlib.crc32(text) != checksum:
            raise Damaged(f"{self._path} is damaged")
        if text == NOTHING:
            return None
        found: dict[str, Any] = json.loads(text)
        known = _filled(found | {"schema": SCHEMA}, json.loads(dump(self._default)))
        try:
            return load(type(self._default), json.dumps(known).encode())
        except Unreadable as error:
            logs.get().warning("forgotten", file=str(self._path), error=error.message)
            return None

    def save(self, value: T) -> None:
        """Replace the stored value. Raises `Permanent` if there is no space for a new file."""
        self._replace(dump(value))

    def clear(self) -> None:
        """Clear the value but keep the file, since there may be no space to recreate it."""
        if self._path.exists():
            self._replace(NOTHING)

    def _replace(self, text: bytes) -> None:
        content = (HEAD.pack(len(text), zlib.crc32(text)) + text).ljust(SIZE, b"\0")
        try:
            if self._path.exists():
                self._write(self._path, content, os.O_WRONLY)
            else:
                self._make(content)
        except OSError as error:
            raise Permanent(
                f"cannot write {self._path}: {error.strerror}",
                cure=f"Free some disk space: df -h {self._path.parent}",
            ) from None

    def _make(self, content: bytes) -> None:
        """Create the file atomically."""
        self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        new = self._path.with_suffix(".new")
        self._write(new, content, os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
        new.replace(self._path)

    def _write(self, path: Path, content: bytes, flags: int) -> None:
        descriptor = os.open(path, flags, 0o600)
        try:
            if os.pwrite(descriptor, content, 0) < len(content):
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            if self._durable:
                os.fsync(descriptor)
        finally:
            os.close(descriptor)


def _filled(found: dict[str, Any], default: dict[str, Any]) -> dict[str, Any]:
    """Return `default`, recursively overridden by the matching keys of `found`."""
    return {
        key: _filled(found.get(key, {}), value)
        if isinstance(value, dict) and value  # a mapping is empty by default, and kept whole
        else found.get(key, value)
        for key, value in default.items()
    }


def since_boot() -> float:
    """Return the seconds since boot, including suspend. This clock cannot be set."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


@dataclass(frozen=True, slots=True)
class Boot:
    """The identity of one boot of the host.

    `number` is the Unix time of the daemon's first start in this boot or, if the clock went back,
    the previous boot's number plus one. `kernel` is the kernel's boot id. `starts` counts the
    daemon's starts.
    """

    number: int = 0
    kernel: str = ""
    starts: int = 1

    @property
    def id(self) -> str:
        """The `boot_id` used in leases; a later boot of a host compares greater."""
        return f"{self.number:010}-{self.kernel}"


@dataclass(frozen=True, slots=True)
class Begun:
    """The current boot. `anew`: the host has rebooted since the daemon last ran."""

    boot: Boot
    anew: bool


def begin(run_dir: Path, data_dir: Path, kernel: str, unix: float) -> Begun:
    """Identify the current boot and record it. `unix` is the current time.

    A full disk is tolerated, since the copy in `run_dir` lasts for the rest of this boot. Raises
    `Permanent` if `run_dir` is full.
    """
    run, data = Kept(Boot(), run_dir / "boot"), Kept(Boot(), data_dir / "boot", durable=True)
    if (known := _read(run)) and known.kernel == kernel:
        again = replace(known, starts=known.starts + 1)
        run.save(again)
        return Begun(again, anew=False)
    last = _read(data)
    number = int(unix)  # not the kernel's boot time: a reinstalled sandbox host keeps that
    if last is not None:
        number = last.number if last.kernel == kernel else max(number, last.number + 1)
    boot = Boot(number, kernel)
    run.save(boot)
    try:
        data.save(boot)
    except BobError as error:
        logs.get().warning("boot not recorded", error=error.message, cure=error.cure)
    return Begun(boot, anew=last is not None and last.kernel != kernel)


def _read(kept: Kept[Boot]) -> Boot | None:
    try:
        return kept.load()
    except Damaged as error:
        logs.get().warning("boot forgotten", error=error.message)
        return Boot()


def first_state(
    kept: Kept[State], *, anew: bool, promised: bool, serves: Callable[[], bool], now: float
) -> State:
    """Return the host's state at daemon startup.

    `promised`: the servers may be relying on a previously armed watchdog. `serves`: VMs or
    nova-compute are running. Without a stored state they are left alone unless the host has
    rebooted: either the daemon is new here or /run was cleared, and had they been fenced, they
    would not be running.

    A boot never starts as `fenced`, which would prove its VMs dead before any check.
    """
    fencing = State(Phase.FENCING, since=now, renewed=now, reason="it has just started")
    try:
        state = kept.load()
    except Damaged as error:
        return replace(fencing, reason=error.message)
    if state is not None:
        # Without a watchdog, silence is not taken as proof of death, so the lease may restart.
        return state if promised else replace(state, renewed=now)
    if not anew and serves():
        return replace(
            fencing, phase=Phase.OPEN, reason="it was in service before this daemon started"
        )
    return fencing


def onlooking_state(kept: Kept[State], now: float) -> State:
    """Return the initial state in observe mode, which is always open.

    The last order obeyed is remembered, since it may still be in the KV when the host acts again.
    """
    try:
        known = kept.load()
    except Damaged as error:
        logs.get().warning("state forgotten", error=error.message)
        known = None
    return State(Phase.OPEN, number=known.number if known else 0, since=now, renewed=now)
