"""Checks the framing of `rbd export-diff`'s output. Pure.

restic verifies each chunk, but `restic repair snapshots` cuts lost chunks out of a file and keeps
its name. What follows a cut no longer parses.
"""

from __future__ import annotations

import struct

HEADER = b"rbd diff v1\n"
# The fields after each tag. The last one of a name or a write is the length of its data.
FIELDS = {b"f": "<I", b"t": "<I", b"s": "<Q", b"w": "<QQ", b"z": "<QQ", b"e": ""}
WITH_DATA, END = (b"f", b"t", b"w"), b"e"


class Framing:
    """Feed it a stream in pieces of any size."""

    def __init__(self) -> None:
        self._head = b""
        self._skip = 0
        self._begun = self._ended = self._broken = False

    @property
    def is_whole(self) -> bool:
        """Whether all records were valid, and the stream stopped at the end mark."""
        return self._ended and not self._broken

    def feed(self, piece: bytes) -> None:
        """Parse the next bytes."""
        at = 0
        while at < len(piece) and not self._broken:
            if self._skip:
                step = min(self._skip, len(piece) - at)
                self._skip -= step
            else:
                step = self._wanted() - len(self._head)
                self._head += piece[at : at + step]
                self._parse()
            at += step

    def _wanted(self) -> int:
        return 1 + struct.calcsize(FIELDS.get(self._head[:1], "")) if self._begun else len(HEADER)

    def _parse(self) -> None:
        head, tag = self._head, self._head[:1]
        if len(head) < self._wanted():
            return
        self._broken = self._ended or (tag not in FIELDS if self._begun else head != HEADER)
        if self._begun and tag in WITH_DATA:
            self._skip = struct.unpack(FIELDS[tag], head[1:])[-1]
        self._head, self._begun, self._ended = b"", True, tag == END
