"""Records the readable frames on a sandbox's switch: python -m tests.lab.capture FILE.

Only frames with a long run of token characters are kept, or with the words of SQL or RPC. Encrypted
and compressed data hardly ever has these, so the file stays small.
"""

from __future__ import annotations

import signal
import socket
import struct
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

ETH_P_ALL, SO_RCVBUFFORCE, SOL_PACKET, PACKET_STATISTICS, IGNORE_OUTGOING = 3, 33, 263, 6, 23
LETTERS = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_=+/"
MARKS = bytes(byte in LETTERS for byte in range(256))
RUN = b"\1" * 32
WORDS = (b"SELECT ", b"oslo.message")
LOST = b"\nframes lost: "


@contextmanager
def capturing(netns: str, file: Path) -> Iterator[None]:
    """Append to `file` meanwhile."""
    argv = ["ip", "netns", "exec", netns, sys.executable, "-IS", __file__, str(file)]
    with subprocess.Popen(argv, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline(), "the capture did not start"
        try:
            yield
        finally:
            process.terminate()


def main(file: Path) -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))
    wire.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 2**30 - 1)
    wire.setsockopt(SOL_PACKET, IGNORE_OUTGOING, 1)  # each frame comes in by one port
    with file.open("ab") as kept:
        print(flush=True)
        try:
            while True:
                frame = wire.recv(2**17)
                if RUN in frame.translate(MARKS) or any(word in frame for word in WORDS):
                    kept.write(frame)
        finally:
            _, lost = struct.unpack("II", wire.getsockopt(SOL_PACKET, PACKET_STATISTICS, 8))
            kept.write(LOST + b"%d\n" % lost)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
