"""Recognizes a disk image by its content, never by its name."""

from __future__ import annotations

from bob.diskimages.files import File
from bob.errors import UsageError

SECTOR = 512
HEAD = 40 * 1024
DESCRIPTOR, VHD_COOKIE, BOM = b"# Disk DescriptorFile", b"conectix", b"\xef\xbb\xbf"
# Offset, magic number, and Glance's name of the format.
MAGIC = (
    (0, b"QFI\xfb", "qcow2"),
    (0, b"KDMV", "vmdk"),
    (0, DESCRIPTOR, "vmdk"),
    (0, BOM + DESCRIPTOR, "vmdk"),
    (0, b"vhdxfile", "vhdx"),
    (0, VHD_COOKIE, "vhd"),
    (0x40, b"\x7f\x10\xda\xbe", "vdi"),
    (0x8001, b"CD001", "iso"),
    (510, b"\x55\xaa", "raw"),
)


def by_head(head: bytes) -> str:
    """Empty if it is none."""
    return next((name for at, magic, name in MAGIC if head.startswith(magic, at)), "")


def detect(file: File) -> str:
    """The same for a whole file. A fixed VHD has only a footer."""
    found = by_head(file.read(0, HEAD))
    footer = file.read(file.size - SECTOR, len(VHD_COOKIE)) == VHD_COOKIE
    return "vhd" if footer and found in ("", "raw") else found


def no_disk(name: str, head: bytes) -> UsageError:
    """The error for a file of no known format."""
    what = "is not a bootable disk image" if head else "is empty"
    if head.lstrip()[:1] == b"<":
        what = "is a web page, not a disk image"
    return UsageError(f"{name} {what}", cure="Use qcow2, raw, VMDK, VHD, VHDX, VDI, OVA or ISO.")
