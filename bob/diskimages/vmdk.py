"""Parses and rewrites VMDK descriptors.

QEMU would open any path in a descriptor, so it is only ever given one that Bob wrote.
"""

from __future__ import annotations

import re
import struct

from bob.diskimages.files import Beside, File, Workspace, damaged, decoded, referenced
from bob.diskimages.formats import DESCRIPTOR, SECTOR

SPARSE = b"KDMV"
LONGEST = 2**20
EXTENT = re.compile(r'(?:RW|RDONLY)\s+(\d{1,15})\s+(\w+)\s+"([^"]+)"(?:\s+(\d{1,15}))?')
FLAT, DELTA = ("FLAT", "VMFS"), ("SPARSE", "VMFSSPARSE", "SESPARSE")
NO_PARENT = "ffffffff"


def resolve(file: File, beside: Beside, work: Workspace) -> tuple[File, str]:
    """Return a file that is safe for QEMU, and its parent's name or "". Raises `UsageError`."""
    sparse = file.read(0, len(SPARSE)) == SPARSE
    keys, extents = _descriptor(file)
    parent = keys.get("parentFileNameHint", "")
    if keys.get("parentCID", NO_PARENT).lower().strip() != NO_PARENT and not parent:
        raise damaged(file.name, "it is a snapshot, but names no parent disk")
    if sparse:
        if "createType" not in keys:
            raise damaged(file.name, "it is one extent of a disk; pass the descriptor instead")
        return file, parent
    directory = work.new_directory()
    lines = [DESCRIPTOR.decode(), "version=1", 'createType="vmfs"']
    for key in ("CID", "parentCID"):
        lines.append(f"{key}={re.sub('[^0-9a-fA-F]', '', keys.get(key, '')) or NO_PARENT}")
    for number, line in enumerate(extents or [""]):
        found = EXTENT.fullmatch(line.strip())
        if not found or found[2] not in FLAT + DELTA:
            raise damaged(file.name, f"the extent {line[:80]!r} is not supported")
        sectors, kind, start = int(found[1]), found[2], int(found[4] or 0)
        extent = referenced(file, found[3], beside)
        if kind in FLAT:
            if extent.size < (start + sectors) * SECTOR:
                raise damaged(extent.name, f"it has {extent.size} of {sectors * SECTOR} bytes")
            lines.append(f'RW {sectors} FLAT "{number}" {start + extent.offset // SECTOR}')
        else:
            if extent.read(0, len(SPARSE)) == SPARSE:
                _embedded(extent)
            extent = work.own(extent)
            lines.append(f'RW {sectors} {kind} "{number}"')
        (directory / str(number)).symlink_to(extent.path)
    path = directory / "descriptor"
    return File(file.name, path, path.write_text("\n".join(lines) + "\n")), parent


def parts(file: File) -> list[str]:
    """Return the file names of a VMDK's parent disk and extents."""
    keys, lines = _descriptor(file)
    sparse = file.read(0, len(SPARSE)) == SPARSE  # its own only extent, even if renamed
    extents = [] if sparse else [found[3] for each in lines if (found := EXTENT.match(each))]
    return [*filter(None, [keys.get("parentFileNameHint")]), *extents]


def _descriptor(file: File) -> tuple[dict[str, str], list[str]]:
    """Return a VMDK's descriptor keys and extent lines."""
    sparse = file.read(0, len(SPARSE)) == SPARSE
    text = decoded(_embedded(file) if sparse else file.read(0, LONGEST)).replace("\0", "")
    keys = dict(re.findall(r'(?m)^[ \t]*(\w+)[ \t]*=[ \t]*"?([^"\r\n]*)', text))
    return keys, re.findall(r"(?m)^[ \t]*((?:RW|RDONLY|NOACCESS)[ \t].*)", text)


def _embedded(file: File) -> bytes:
    """Return a sparse file's descriptor. Rejects capacity 0, which makes QEMU follow it."""
    capacity, _, start, sectors = struct.unpack("<4Q", file.read(12, 32).ljust(32, b"\0"))
    if not capacity:
        raise damaged(file.name, "its capacity is 0")
    return file.read(start * SECTOR, min(sectors * SECTOR, LONGEST))
