"""What a host remembers: over a restart of the daemon, and over one of the host.

It is in small files that are allocated once, so they can be changed while a disk is full.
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
SIZE = 4096  # one page: it is written whole, or not at all
HEAD = struct.Struct("!II")  # length and checksum of what follows
NOTHING = b"null"

T = TypeVar("T")


class Damaged(Permanent):
    """The file holds something else than what was written."""


class Kept(Generic[T]):
    """A dataclass in the file `path`. `durable`: it outlives a power loss.

    The daemon may be upgraded or taken back to an older version meanwhile: what a file lacks is as
    in `default`, and what is unknown is skipped.
    """

    def __init__(self, default: T, path: Path, *, durable: bool = False) -> None:
        self._default = default
        self._path = path
        self._durable = durable

    def load(self) -> T | None:
        """What is kept; None for nothing, or for what this version cannot read.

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
        """Replace what is kept. Raises `Permanent` when there is no room for a new file."""
        self._replace(dump(value))

    def clear(self) -> None:
        """Keep nothing. The file stays, or there might be no room when it is needed again."""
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
        """Nobody ever finds a file that is not complete."""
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
    """`default` with all that `found` has of it."""
    return {
        key: _filled(found.get(key, {}), value)
        if isinstance(value, dict) and value  # a mapping is empty by default, and kept whole
        else found.get(key, value)
        for key, value in default.items()
    }


def since_boot() -> float:
    """Seconds since the boot of the kernel, sleep included. Nobody sets this clock."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


@dataclass(frozen=True, slots=True)
class Boot:
    """`number`: when the daemon first started in it, in Unix seconds, or one more than the boot
    before if the clock went back since. `kernel` is the kernel's own id of it. `starts` counts
    those of the daemon."""

    number: int = 0
    kernel: str = ""
    starts: int = 1

    @property
    def id(self) -> str:
        """As it stands in leases: of two boots of a host the later one is greater."""
        return f"{self.number:010}-{self.kernel}"


@dataclass(frozen=True, slots=True)
class Begun:
    """`anew`: the host was started anew since the daemon ran here last."""

    boot: Boot
    anew: bool


def begin(run_dir: Path, data_dir: Path, kernel: str, unix: float) -> Begun:
    """Find out which boot this is, and remember it. `unix` is the time now.

    A full disk is no reason to fail: what is in `run_dir` holds for the rest of this boot. Raises
    `Permanent` when there is no room there.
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
    """What the host is at when the daemon starts.

    `promised`: servers may count on a watchdog that was armed before. `serves`: VMs or nova-compute
    are running. Without a state they are left alone unless the host was started anew: the daemon is
    new here, or somebody has emptied /run. Had they been fenced, they would not run.

    No boot begins as fenced: that proves its VMs dead, and nobody has looked yet.
    """
    fencing = State(Phase.FENCING, since=now, renewed=now, reason="it has just started")
    try:
        state = kept.load()
    except Damaged as error:
        return replace(fencing, reason=error.message)
    if state is not None:
        # Without a watchdog nobody takes silence for death, so its lease may begin anew.
        return state if promised else replace(state, renewed=now)
    if not anew and serves():
        return replace(
            fencing, phase=Phase.OPEN, reason="it was in service before this daemon started"
        )
    return fencing


def onlooking_state(kept: Kept[State], now: float) -> State:
    """What a host is at that only observes: open.

    It remembers which order it obeyed last: when it acts again, that one may still stand there.
    """
    try:
        known = kept.load()
    except Damaged as error:
        logs.get().warning("state forgotten", error=error.message)
        known = None
    return State(Phase.OPEN, number=known.number if known else 0, since=now, renewed=now)
