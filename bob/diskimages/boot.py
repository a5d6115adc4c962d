"""What a disk's partitions and boot records say about its guest."""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import NamedTuple
from uuid import UUID

from bob.diskimages.disk import Disk
from bob.diskimages.files import CHUNK, damaged
from bob.diskimages.formats import SECTOR
from bob.diskimages.reader import Reader, reading

CD_SECTOR = 2048
ESP_GUID = UUID("c12a7328-f81f-11d2-ba4b-00a0c93ec93b").bytes_le
BIOS_BOOT_GUIDS = (b"Hah!IdontNeedEFI", UUID("83bd6b9d-7f41-11dc-be0b-001560b84f0f").bytes_le)
LEGACY_BOOTABLE, ACTIVE, PROTECTIVE, EFI = 4, 0x80, 0xEE, 0xEF
ESP_BYTES = 2**30
# The fallback boot loader of each architecture, as FAT writes its name.
LOADERS = {b"BOOTX64 EFI": "x86_64", b"BOOTAA64EFI": "aarch64"}
FILE_SYSTEMS = (
    (3, b"NTFS", "ntfs"),
    (3, b"-FVE-FS-", "ntfs"),
    (0, b"XFSB", "xfs"),
    (0x438, b"\x53\xef", "ext"),
    (0x10040, b"_BHRfS_M", "btrfs"),
)


class Partition(NamedTuple):
    """A partition, with byte offsets. `bios` is set if it may hold a BIOS loader's next stage."""

    start: int
    end: int
    esp: bool
    bios: bool


@dataclass(frozen=True)
class Boot:
    """How a disk can boot. `loaders` are the architectures that have a fallback boot loader.

    `mbr_fault` is why Nova's safety check rejects the first sector, if it does.
    """

    bios: bool = False
    uefi: bool = False
    loaders: frozenset[str] = frozenset()
    file_systems: frozenset[str] = frozenset()
    mbr_fault: str = ""


def inspect(disk: Disk) -> Boot:
    """Inspect a disk's partitions and boot records. Raises `UsageError` if it is truncated."""
    with reading(disk) as reader:
        reader.check_tail()
        if disk.format == "iso":
            return _cd(reader)
        first, partitions = reader.read(0, SECTOR), _partitions(reader)
        _check_size(disk, max((each.end for each in partitions), default=0))
        heads = [reader.read(each.start, 0x10200) for each in partitions]
        esp = next((each for each in partitions if each.esp), None)
        has_code = first.endswith(b"\x55\xaa") and any(first[:440])
        return Boot(
            bios=has_code and (esp is None or any(each.bios for each in partitions)),
            uefi=esp is not None,
            loaders=_loaders(reader, esp) if esp else frozenset(),
            file_systems=frozenset(
                name for at, magic, name in FILE_SYSTEMS for h in heads if h.startswith(magic, at)
            ),
            mbr_fault=mbr_fault(first),
        )


def mbr_fault(sector: bytes) -> str:
    """Return why Nova would reject a disk with this first sector, or ""."""
    is_fat = sector[0x10] == 2 and sector[0x15] == 0xF8
    if not sector.endswith(b"\x55\xaa") or is_fat:
        return ""
    table = list(struct.iter_unpack("<B3sB3xI4x", sector[446:510]))
    kinds = [kind for _, _, kind, _ in table]
    if any(flag not in (0, ACTIVE) for flag, *_ in table) or not any(kinds):
        return "it has a boot sector, but no partition table"
    if PROTECTIVE in kinds and kinds != [PROTECTIVE, 0, 0, 0]:
        return "it has a hybrid MBR"
    if PROTECTIVE in kinds and table[0][1:] != (b"\0\2\0", PROTECTIVE, 1):
        return "its protective MBR does not start at the second sector"
    return ""


def _check_size(disk: Disk, needed: int) -> None:
    if needed > disk.size:
        raise damaged(disk.file.name, f"it has {disk.size} of {needed} bytes")


def _partitions(reader: Reader) -> list[Partition]:
    first, header = reader.read(0, SECTOR), reader.read(SECTOR, SECTOR)
    table = list(struct.iter_unpack("<B3xB3xII", first[446:510]))
    if not first.endswith(b"\x55\xaa") or any(flag not in (0, ACTIVE) for flag, *_ in table):
        return []
    if all(kind != PROTECTIVE for _, kind, *_ in table):
        return [
            Partition(start * SECTOR, (start + count) * SECTOR, kind == EFI, bios=True)
            for _, kind, start, count in table
            if kind
        ]
    if not header.startswith(b"EFI PART"):
        return []
    place, count = struct.unpack_from("<QI", header, 72)
    entries = reader.read(place * SECTOR, 128 * min(count, 128))
    return [
        Partition(
            start * SECTOR,
            (last + 1) * SECTOR,
            kind == ESP_GUID,
            kind in BIOS_BOOT_GUIDS or bool(flags & LEGACY_BOOTABLE),
        )
        for kind, start, last, flags in struct.iter_unpack("<16s16x3Q72x", entries)
        if any(kind)
    ]


def _loaders(reader: Reader, esp: Partition) -> frozenset[str]:
    """Scan the ESP for fallback boot loaders and return their architectures.

    A directory entry never crosses a sector boundary, so the chunks need no overlap.
    """
    for start in range(esp.start, min(esp.end, esp.start + ESP_BYTES), CHUNK):
        chunk = reader.read(start, min(CHUNK, esp.end - start))
        if found := frozenset(arch for name, arch in LOADERS.items() if name in chunk):
            return found
    return frozenset()


def _cd(reader: Reader) -> Boot:
    """Determine how an ISO boots from the platforms in its El Torito catalog."""
    volume, record = (reader.read(number * CD_SECTOR, CD_SECTOR) for number in (16, 17))
    _check_size(reader.disk, struct.unpack_from("<I", volume, 80)[0] * CD_SECTOR)
    if not record.startswith(b"EL TORITO", 7):
        return Boot()
    catalog = reader.read(struct.unpack_from("<I", record, 71)[0] * CD_SECTOR, CD_SECTOR)
    entries = struct.iter_unpack("BB30x", catalog)
    platforms = {platform for kind, platform in entries if kind in (1, 0x90, 0x91)}
    return Boot(bios=0 in platforms, uefi=EFI in platforms)
