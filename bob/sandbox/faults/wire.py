"""A relay that copies frames between two interfaces, adding latency and packet loss.

A standalone program (standard library only), run in the switch's network namespace:

`wire.py --delay MS --jitter MS --loss PERCENT A B`

The relay opens both interfaces, prints "ready", and runs until it is killed or an interface is
deleted. Each frame is delayed by `delay` ± `jitter` (uniform) in either direction. As with netem,
jitter reorders frames.
"""

from __future__ import annotations

import argparse
import contextlib
import errno
import heapq
import itertools
import random
import select
import socket
import struct
import sys
import time
from collections.abc import Iterator

# asm-generic/socket.h, linux/if_packet.h; Python's socket module does not name them all
SO_RCVBUFFORCE = 33  # like SO_RCVBUF, but may exceed rmem_max
SOL_PACKET = 263
PACKET_ADD_MEMBERSHIP = 1
PACKET_MR_PROMISC = 1
PACKET_VNET_HDR = 15  # preserves checksum and segmentation offload metadata
PACKET_IGNORE_OUTGOING = 23  # else each end would copy its own frames back
ETH_P_ALL = 3

LARGEST_FRAME = 65536 + 64  # a TCP segment before segmentation, Ethernet and virtio_net headers
RECEIVE_BYTES = 16 << 20  # receive buffer; the default holds only 250 small frames
BURST = 64  # frames to read before checking the clock again
QUEUE_BYTES = 64 << 20  # frames beyond this backlog are dropped, as in a real queue


class End:
    """A raw packet socket on one interface."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.index = socket.if_nametoindex(name)
        self.socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
        self.socket.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, RECEIVE_BYTES)
        self.socket.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
        self.socket.setsockopt(SOL_PACKET, PACKET_IGNORE_OUTGOING, 1)
        promiscuous = struct.pack("IHH8s", self.index, PACKET_MR_PROMISC, 0, b"")
        self.socket.setsockopt(SOL_PACKET, PACKET_ADD_MEMBERSHIP, promiscuous)
        self.socket.bind((name, ETH_P_ALL))
        self.socket.setblocking(False)

    def exists(self) -> bool:
        """Return False if the interface was deleted, even if its name has been reused."""
        with contextlib.suppress(OSError):
            return socket.if_nametoindex(self.name) == self.index
        return False

    def received(self) -> Iterator[bytes]:
        """Yield pending frames. Raises `OSError` (ENETDOWN) once if the interface went down."""
        for _ in range(BURST):
            try:
                yield self.socket.recv(LARGEST_FRAME)
            except BlockingIOError:
                return

    def send(self, frame: bytes) -> None:
        """Send a frame, dropping it if the interface is down or its queue is full."""
        with contextlib.suppress(OSError):
            self.socket.send(frame)


class Wire:
    """A delay queue between two interfaces. All times are in seconds."""

    def __init__(self, one: End, other: End, delay: float, jitter: float, loss: float) -> None:
        self.ends = {one.socket.fileno(): (one, other), other.socket.fileno(): (other, one)}
        self.delay, self.jitter, self.loss = delay, jitter, loss
        self._queue: list[tuple[float, int, End, bytes]] = []
        self._bytes = 0
        self._count = itertools.count()
        self._random = random.Random()  # noqa: S311 (a lossy cable is not cryptography)

    def copy(self) -> None:
        """Relay frames until either interface is deleted."""
        while True:
            now = time.monotonic()
            while self._queue and self._queue[0][0] <= now:
                _, _, end, frame = heapq.heappop(self._queue)
                self._bytes -= len(frame)
                end.send(frame)
            patience = self._queue[0][0] - now if self._queue else None
            for descriptor in select.select(list(self.ends), [], [], patience)[0]:
                source, sink = self.ends[descriptor]
                try:
                    for frame in source.received():
                        self._accept(frame, sink)
                except OSError as error:
                    if error.errno != errno.ENETDOWN or not source.exists():
                        return

    def _accept(self, frame: bytes, sink: End) -> None:
        if self._random.uniform(0, 100) < self.loss or self._bytes > QUEUE_BYTES:
            return
        late = max(0.0, self.delay + self._random.uniform(-self.jitter, self.jitter))
        self._bytes += len(frame)
        heapq.heappush(self._queue, (time.monotonic() + late, next(self._count), sink, frame))


def main() -> None:
    """Parse the command line, report readiness, and relay frames."""
    parser = argparse.ArgumentParser()
    for number in ("--delay", "--jitter", "--loss"):
        parser.add_argument(number, type=float, required=True)
    parser.add_argument("ends", nargs=2)
    given = parser.parse_args()
    one, other = (End(name) for name in given.ends)
    sys.stdout.write("ready\n")
    sys.stdout.flush()
    Wire(one, other, given.delay / 1000, given.jitter / 1000, given.loss).copy()


if __name__ == "__main__":
    main()
