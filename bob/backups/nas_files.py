"""The part of `rbd` that backups use, for the raw files of a NAS tier: nfs-NAME/volume-ID.

It runs as a process of its own, since the NAS may hang. Files have no snapshots, so an export is
always a full diff, and keeps QEMU from writing meanwhile.
"""

from __future__ import annotations

import errno
import fcntl
import json
import os
import shutil
import struct
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import BinaryIO

from bob.backups.diffs import END, HEADER, Framing, record
from sidecars.runtime import nas

BLOCK, KEPT_FREE = 2**22, 0.02  # a full NAS would pause every VM on it
WRITES, ALLOWS_NO_WRITER = 101, 201  # the bytes that QEMU locks
FLOCK = "hhqqi4x"


def path_of(name: str) -> Path:
    """Return the place of a pool or image. An export that is not mounted is no missing image."""
    pool, _, image = name.partition("@")[0].partition("/")
    if not (directory := nas.home(pool.removeprefix("nfs-")) / nas.VOLUMES).is_dir():
        sys.exit(f"{directory} is not mounted")
    return directory / Path(image).name


class File:
    """An open image."""

    def __init__(self, path: Path, flags: int) -> None:
        self._path, self.descriptor = path, os.open(path, flags | os.O_NOFOLLOW)

    def resize(self, size: int) -> None:
        os.ftruncate(self.descriptor, size)

    def write(self, offset: int, data: bytes) -> None:
        if (space := shutil.disk_usage(self._path)).free < KEPT_FREE * space.total:
            sys.exit("the NAS is too full for this restore")
        while data:
            written = os.pwrite(self.descriptor, data, offset)
            offset, data = offset + written, data[written:]

    def zero(self, offset: int, length: int) -> None:
        for start, data in self.blocks(offset, offset + length):
            self.write(start, bytes(len(data)))

    def blocks(self, offset: int, end: int) -> Iterator[tuple[int, bytes]]:
        """Yield the blocks that are not all zeros."""
        while offset < end:
            try:
                found = os.lseek(self.descriptor, offset, os.SEEK_DATA)
            except OSError as error:
                if error.errno == errno.ENXIO:
                    return
                raise
            offset = max(offset, found - found % BLOCK)
            data = os.pread(self.descriptor, max(min(BLOCK, end - offset), 0), offset)
            if data != bytes(len(data)):
                yield offset, data
            offset += len(data) or BLOCK

    def has_writer(self) -> bool:
        """Return whether a QEMU on any host writes to it, and keep new ones out."""
        own = struct.pack(FLOCK, fcntl.F_RDLCK, os.SEEK_SET, ALLOWS_NO_WRITER, 1, 0)
        fcntl.fcntl(self.descriptor, fcntl.F_OFD_SETLK, own)
        asked = struct.pack(FLOCK, fcntl.F_WRLCK, os.SEEK_SET, WRITES, 1, 0)
        found = fcntl.fcntl(self.descriptor, fcntl.F_OFD_GETLK, asked)
        return bool(struct.unpack(FLOCK, found)[0] != fcntl.F_UNLCK)


def export(path: Path, sink: BinaryIO) -> None:
    """Write an image as a diff."""
    if (file := File(path, os.O_RDONLY)).has_writer():
        sys.exit("a volume on a NAS that is in use is backed up only with its VM")
    sink.write(HEADER + record(b"s", size := os.fstat(file.descriptor).st_size))
    for offset, data in file.blocks(0, size):
        sink.write(record(b"w", offset, len(data)) + data)
    sink.write(END)


def apply(path: Path, source: BinaryIO) -> None:
    """Apply a diff to an image."""
    framing = Framing(file := File(path, os.O_RDWR))
    while piece := source.read(BLOCK):
        framing.feed(piece)
    if not framing.is_whole:
        sys.exit("the diff is incomplete")
    os.fsync(file.descriptor)


def _change(verb: str, path: Path, names: list[str], size: str) -> None:
    if verb == "create":
        path.touch(exist_ok=False)
        path.chmod(0o666)  # as Cinder's driver does
        os.chown(path, path.parent.stat().st_uid, -1)
    if verb in ("create", "resize"):
        os.truncate(path, int(size[:-1]) * {"B": 1, "M": 2**20}[size[-1]])
    elif verb == "rename" and not path.exists():
        path_of(names[0]).rename(path)
    elif verb == "rm":
        path.unlink(missing_ok=True)
    elif verb == "import-diff":
        apply(path, sys.stdin.buffer)
    elif (verb, names[0]) != ("snap", "purge"):
        sys.exit(f"cannot {verb} {path}")


def main(verb: str, *words: str) -> None:
    """Run one command."""
    names = [each for each in words if not each.startswith("-")]
    path = path_of(names[-1])
    questions: dict[str, Callable[[], object]] = {
        "ls": lambda: sorted(each.name for each in path.iterdir()),
        "info": lambda: {"size": path.stat().st_size},
        "status": lambda: {"watchers": File(path, os.O_RDONLY).has_writer()},
        "snap": list,
    }
    if "--format=json" in words:
        json.dump(questions[verb](), sys.stdout)
    elif verb == "export-diff":
        export(path, sys.stdout.buffer)
    else:
        _change(verb, path, names, "".join(each.partition("--size=")[2] for each in words))
    sys.stdout.flush()


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except OSError as failure:
        sys.exit(str(failure))
