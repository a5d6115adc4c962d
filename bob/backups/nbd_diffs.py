"""Converts between a disk served by qemu-nbd and the `rbd export-diff` format.

Usage: `python -m bob.backups.nbd_diffs export|import ADDRESS`

`export` writes to stdout and `import` reads stdin. The pre-shared key line is passed in the
environment.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, BinaryIO

from bob.backups.debian import debian_module
from bob.backups.diffs import END, HEADER, Framing, record

PORT, USER, KEY = 10809, "bob", "BOB_NBD_KEY"
STAGING = Path("/var/lib/nova/bob-restore")  # on the file system of Nova's disks
BLOCK, WINDOW = 2**22, 2**30
READS_AS_ZEROS = 2


class Remote:
    """A fixed-size NBD disk. Writes past the end are dropped: older diffs may be larger."""

    def __init__(self, address: str, key: str) -> None:
        nbd = debian_module("nbd")
        os.write(file := os.memfd_create("key"), key.encode())
        self.nbd: Any = nbd.NBD()
        self.nbd.set_tls(nbd.TLS_REQUIRE)
        self.nbd.set_tls_username(USER)
        self.nbd.set_tls_psk_file(f"/proc/self/fd/{file}")
        self.nbd.add_meta_context("base:allocation")
        self.nbd.connect_tcp(address, str(PORT))
        self.size: int = self.nbd.get_size()

    def resize(self, size: int) -> None:
        """Zero everything beyond `size`."""
        self.zero(size, self.size)

    def write(self, offset: int, data: bytes) -> None:
        """Overwrite a range."""
        if offset < self.size:
            self.nbd.pwrite(data[: self.size - offset], offset)

    def zero(self, offset: int, length: int) -> None:
        """Clear a range."""
        for start in range(offset, end := min(offset + length, self.size), WINDOW):
            self.nbd.zero(min(WINDOW, end - start), start)

    def blocks(self) -> Iterator[int]:
        """Yield the offsets of the blocks that may hold data.

        Block boundaries are fixed, so unchanged blocks produce identical records and deduplicate.
        """
        offset = unseen = 0
        while offset < self.size:
            for length, flags in self._extents(offset):
                if not flags & READS_AS_ZEROS:
                    for block in range(
                        max(unseen, offset - offset % BLOCK), offset + length, BLOCK
                    ):
                        yield block
                        unseen = block + BLOCK
                offset += length

    def _extents(self, offset: int) -> list[tuple[int, int]]:
        found: list[int] = []
        count = min(WINDOW, self.size - offset)
        self.nbd.block_status(count, offset, lambda _, __, entries, ___: found.extend(entries))
        return list(zip(found[::2], found[1::2], strict=True)) or [(count, 0)]


def export(disk: Remote, sink: BinaryIO) -> None:
    """Write the disk as a full diff."""
    sink.write(HEADER + record(b"s", disk.size))
    for offset in disk.blocks():
        data = disk.nbd.pread(min(BLOCK, disk.size - offset), offset)
        if data != bytes(len(data)):
            sink.write(record(b"w", offset, len(data)))
            sink.write(data)
    sink.write(END)
    sink.flush()


def apply(disk: Remote, source: BinaryIO) -> None:
    """Apply one diff."""
    framing = Framing(disk)
    while piece := source.read(BLOCK):
        framing.feed(piece)
    if not framing.is_whole:
        sys.exit("the diff is incomplete")
    disk.nbd.flush()


def main(action: str, address: str) -> None:
    """Export or import the disk served at `address`."""
    disk = Remote(address, os.environ[KEY])
    export(disk, sys.stdout.buffer) if action == "export" else apply(disk, sys.stdin.buffer)
    disk.nbd.shutdown()


if __name__ == "__main__":
    main(*sys.argv[1:])
