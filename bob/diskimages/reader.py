"""Reads what a guest would see of a disk, from a private qemu-nbd. Memory use is constant."""

from __future__ import annotations

import socket
import struct
import tempfile
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager

from bob.diskimages.disk import Disk
from bob.diskimages.files import CHUNK, damaged, without_zeros
from bob.errors import Permanent
from bob.machine import programs
from bob.waiting import wait_for

SECONDS = 300.0
# The NBD protocol: fixed newstyle without padding, then the default export.
HELLO = struct.pack(">I8sII", 3, b"IHAVEOPT", 1, 0)
GREETING_BYTES = 18 + 10
REQUEST, REPLY, MAGIC = struct.Struct(">IIQQI"), struct.Struct(">IIQ"), 0x25609513


class Reader:
    """A minimal NBD client for one disk. Raises `UsageError` for data QEMU cannot decode."""

    def __init__(self, disk: Disk, connection: socket.socket) -> None:
        self.disk = disk
        self._socket, self._replies = connection, connection.makefile("rb")
        connection.sendall(HELLO)
        self._receive(GREETING_BYTES)

    def read(self, start: int, length: int) -> bytes:
        """Read a range, padded with zeros past the end of the disk."""
        inside = min(length, self.disk.size - start)
        if inside <= 0:
            return bytes(length)
        self._socket.sendall(REQUEST.pack(MAGIC, 0, 0, start, inside))
        if REPLY.unpack(self._receive(REPLY.size))[1]:
            raise damaged(self.disk.file.name, f"the data at offset {start} cannot be read")
        return self._receive(inside).ljust(length, b"\0")

    def data(self) -> Iterator[tuple[int, memoryview]]:
        """Yield (offset, data) in order, skipping holes and zeros. Empty data marks progress."""
        for start, end in self._ranges():
            for at in range(start, end, CHUNK):
                yield at, memoryview(b"")
                yield from without_zeros(at, self.read(at, min(CHUNK, end - at)))

    def check_tail(self) -> None:
        """Read the last data range: only reading reveals a truncated compressed cluster."""
        for start, end in deque(self._ranges(), maxlen=1):
            self.read(at := max(start, end - CHUNK), end - at)

    def _ranges(self) -> Iterator[tuple[int, int]]:
        start = end = 0
        for extent in self.disk.extents():
            if extent["start"] != end:
                yield start, end
                start = extent["start"]
            end = extent["start"] + extent["length"]
        yield start, end

    def _receive(self, count: int) -> bytes:
        if len(data := self._replies.read(count)) < count:
            raise Permanent(f"qemu-nbd ended while reading {self.disk.file.name}")
        return data


@contextmanager
def reading(disk: Disk) -> Iterator[Reader]:
    """Yield a reader backed by a qemu-nbd that lives only as long as this connection."""
    with tempfile.TemporaryDirectory() as directory, socket.socket(socket.AF_UNIX) as connection:
        path = f"{directory}/nbd"
        with programs.start(["qemu-nbd", "--read-only", "--socket", path, disk.source]) as server:

            def connected() -> bool:
                if server.poll() is not None:
                    raise damaged(disk.file.name, server.communicate()[1].strip())
                return connection.connect_ex(path) == 0

            try:
                wait_for(connected, what="qemu-nbd listening", deadline=SECONDS, interval=0.01)
                connection.settimeout(SECONDS)
                yield Reader(disk, connection)
            finally:
                programs.kill(server)
