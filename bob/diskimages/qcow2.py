"""How long a qcow2 file has to be. QEMU inflates a cut-off cluster to garbage without an error."""

from __future__ import annotations

import struct

from bob.diskimages.files import File

OFFSET, COMPRESSED, EXTENDED_L2 = 2**56 - 2**9, 2**62, 16


def compressed_end(file: File) -> int:
    """The first byte of the last sector of compressed data. QEMU has checked the header."""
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
