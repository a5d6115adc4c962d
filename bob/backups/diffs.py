"""Parses and writes the `rbd export-diff` format. No I/O.

restic verifies each chunk, but `restic repair snapshots` cuts lost chunks out of a file and keeps
its name. Parsing detects this, because the data after a cut is no longer valid.
"""

from __future__ import annotations

import struct
from typing import Protocol

HEADER = b"rbd diff v1\n"
# The fields after each tag. In a name or write record, the last field is the data length.
FIELDS = {b"f": "<I", b"t": "<I", b"s": "<Q", b"w": "<QQ", b"z": "<QQ", b"e": ""}
WITH_DATA, END = (b"f", b"t", b"w"), b"e"


def record(tag: bytes, *fields: int) -> bytes:
    """Encode a record, without its data."""
    return tag + struct.pack(FIELDS[tag], *fields)


class Disk(Protocol):
    """The destination that a diff is applied to."""

    def resize(self, size: int) -> None:
        """Truncate the disk, or extend it with zeros."""

    def write(self, offset: int, data: bytes) -> None:
        """Overwrite a range."""

    def zero(self, offset: int, length: int) -> None:
        """Clear a range."""


class Framing:
    """An incremental parser that validates a diff stream and applies it to `disk`, if given."""

    def __init__(self, disk: Disk | None = None) -> None:
        self._disk = disk
        self._offset: int | None = None
        self._head = b""
        self._skip = 0
        self._begun = self._ended = self._broken = False

    @property
    def is_whole(self) -> bool:
        """Whether all records were valid and the stream stopped at the end marker."""
        return self._ended and not self._broken

    def feed(self, piece: bytes | memoryview) -> None:
        """Parse the next bytes."""
        at = 0
        while at < len(piece) and not self._broken:
            if self._skip:
                step = min(self._skip, len(piece) - at)
                self._skip -= step
                if self._disk is not None and self._offset is not None:
                    self._disk.write(self._offset, bytes(piece[at : at + step]))
                    self._offset += step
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
        if self._begun and not self._broken:
            self._apply(tag, struct.unpack(FIELDS[tag], head[1:]))
        self._head, self._begun, self._ended = b"", True, tag == END

    def _apply(self, tag: bytes, fields: tuple[int, ...]) -> None:
        self._skip = fields[-1] if tag in WITH_DATA else 0
        self._offset = fields[0] if tag == b"w" else None
        if self._disk is not None and tag == b"s":
            self._disk.resize(*fields)
        elif self._disk is not None and tag == b"z":
            self._disk.zero(*fields)
