"""Detects truncated qcow2 files: QEMU silently inflates a truncated cluster to garbage."""

from __future__ import annotations

import struct

from bob.diskimages.files import File

OFFSET, COMPRESSED, EXTENDED_L2 = 2**56 - 2**9, 2**62, 16


def compressed_end(file: File) -> int:
    """Return the file length that includes the first byte of the last compressed sector.

    Assumes that QEMU has validated the header.
    """
    head = file.read(0, 80)
    bits, count, place = struct.unpack_from(">I12xIQ", head, 20)
    form = ">Q8x" if head[7] >= 3 and head[79] & EXTENDED_L2 else ">Q"
    end = 0
    for (table,) in struct.iter_unpack(">Q", _padded(file, place, 8 * count)):
        entries = _padded(file, table & OFFSET, 2**bits) if table & OFFSET else b""
        for (entry,) in struct.iter_unpack(form, entries):
            if entry & COMPRESSED:
                more, start = divmod(entry % COMPRESSED, 2 ** (70 - bits))
                end = max(end, (start // 512 + more) * 512 + 1)
    return end


def _padded(file: File, start: int, length: int) -> bytes:
    return file.read(start, length).ljust(length, b"\0")
