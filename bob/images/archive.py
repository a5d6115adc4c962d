"""Packs an overlay's upper directory into a reproducible layer archive.

Entries are sorted and owners are numeric. Files written by the build get a fixed mtime; files from
packages keep theirs, because Python bytecode records the mtime of its source. Overlay whiteouts
become those of the image format: `.wh.NAME` for a deleted entry, `.wh..wh..opq` for an opaque
directory.
"""

from __future__ import annotations

import gzip
import hashlib
import io
import os
import stat
import tarfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

BUILT = 1_700_000_000  # seconds; any fixed time would do
SECOND = 10**9  # in nanoseconds
LEVEL = 6  # gzip's default; 9 takes twice as long and saves 1%
_WHITEOUT = 0  # device number of an overlay whiteout
_OPAQUE = ("trusted.overlay.opaque", "user.overlay.opaque")
_CAPABILITY = "security.capability"


@dataclass(frozen=True)
class Packed:
    """A packed layer. `digest` hashes the gzip file, `diff_id` the tar; sizes are in bytes."""

    digest: str
    diff_id: str
    size: int
    unpacked: int


class _Writable(Protocol):
    def write(self, data: bytes, /) -> int: ...


class _Hashing(io.RawIOBase):
    """A stream that counts and hashes the bytes it forwards to `target`."""

    def __init__(self, target: _Writable) -> None:
        self._target = target
        self._sum = hashlib.sha256()
        self.size = 0

    @property
    def digest(self) -> str:
        return f"sha256:{self._sum.hexdigest()}"

    def writable(self) -> bool:
        return True

    def write(self, data: bytes) -> int:  # type: ignore[override]
        self._sum.update(data)
        self.size += len(data)
        return self._target.write(data)


def settle_times(folder: Path, started_ns: int) -> None:
    """Set a fixed mtime on everything under `folder` modified since `started_ns`.

    This is done on disk, not just in the archive, because a later layer may copy a file with its
    mtime. `started_ns` is rounded down because such copies, like the backup of /etc/group, may
    preserve only whole seconds.
    """
    since = started_ns // SECOND * SECOND
    for path in _sorted(folder):
        if path.lstat().st_mtime_ns >= since:
            os.utime(path, (BUILT, BUILT), follow_symlinks=False)


def pack(folder: Path, target: Path) -> Packed:
    """Pack `folder` into the layer archive `target`."""
    with target.open("wb") as raw:
        outer = _Hashing(raw)
        with gzip.GzipFile("", "wb", LEVEL, outer, mtime=0) as compressor:
            inner = _Hashing(compressor)
            with tarfile.open(fileobj=inner, mode="w|", format=tarfile.PAX_FORMAT) as archive:
                for path in _sorted(folder):
                    _add(archive, path, str(path.relative_to(folder)))
        raw.flush()
        os.fsync(raw.fileno())
    return Packed(outer.digest, inner.digest, outer.size, inner.size)


def _sorted(folder: Path) -> Iterator[Path]:
    for path in sorted(folder.iterdir()):
        yield path
        if path.is_dir() and not path.is_symlink():
            yield from _sorted(path)


def _add(archive: tarfile.TarFile, path: Path, name: str) -> None:
    seen = path.lstat()
    if stat.S_ISSOCK(seen.st_mode):
        return
    if stat.S_ISCHR(seen.st_mode) and seen.st_rdev == _WHITEOUT:
        _mark(archive, name, f".wh.{path.name}")
        return
    entry = archive.gettarinfo(path, name)
    entry.uname = entry.gname = ""
    entry.mtime = int(seen.st_mtime)  # both packages and tar use whole seconds
    if entry.isreg():
        if capability := _attribute(path, _CAPABILITY):
            # PAX headers are text, so the raw bytes must survive decoding.
            entry.pax_headers = {
                f"SCHILY.xattr.{_CAPABILITY}": capability.decode("utf-8", "surrogateescape")
            }
        with path.open("rb") as content:
            archive.addfile(entry, content)
        return
    archive.addfile(entry)
    if entry.isdir() and any(_attribute(path, attribute) == b"y" for attribute in _OPAQUE):
        _mark(archive, f"{name}/x", ".wh..wh..opq")


def _mark(archive: tarfile.TarFile, name: str, mark: str) -> None:
    entry = tarfile.TarInfo(str(Path(name).with_name(mark)))
    entry.mtime = BUILT
    archive.addfile(entry)


def _attribute(path: Path, name: str) -> bytes:
    try:
        return os.getxattr(path, name, follow_symlinks=False)
    except OSError:  # not set, or the file system has no xattrs
        return b""
