"""Recognizes a disk image by its content, never by its name."""

from __future__ import annotations

import re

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
CONVERT = "Run qemu-img convert -O qcow2 on it, and pass the result."
UNPACK = "Unpack it, and pass its directory."
FOREIGN = (
    (b"VMA\0", "a Proxmox backup", "Decompress it, run vma extract, and pass its disks."),
    (b"\x89LZO", "compressed with lzop", "Run lzop -d on it first."),
    (b"\x04\x22\x4d\x18", "compressed with lz4", "Run lz4 -d on it first."),
    (b"7z\xbc\xaf", "a 7-Zip archive", UNPACK),
    (b"Rar!", "a RAR archive", UNPACK),
    (b"QED\0", "a QED image", CONVERT),
    (b"Withou", "a Parallels disk", CONVERT),
    (b"version https://git-lfs", "a Git LFS pointer", "Run git lfs pull."),
)
SETTINGS_SUFFIXES = (".vbox", ".vbox-prev", ".vmcx", ".vmc", ".pvs", "ova.xml", "config.plist")
# Matches settings files of VirtualBox, libvirt, Hyper-V before 2016, Proxmox and Xen.
SETTINGS = re.compile(
    rb"\A[^\0]*?(<VirtualBox\b|<domain\s+type=|<configuration>|^(ostype|smbios1): |^disk ?= ?\[)",
    re.MULTILINE,
)


def by_head(head: bytes) -> str:
    """Detect the disk format from a file's first bytes; return "" if unknown."""
    return next((name for at, magic, name in MAGIC if head.startswith(magic, at)), "")


def detect(file: File) -> str:
    """Like `by_head`, but also check the footer, which is all that identifies a fixed VHD."""
    found = by_head(file.read(0, HEAD))
    footer = file.read(file.size - SECTOR, len(VHD_COOKIE)) == VHD_COOKIE
    return "vhd" if footer and found in ("", "raw") else found


def is_settings(name: str, head: bytes) -> bool:
    """Return whether this is a VM settings file in a format that Bob does not read."""
    return name.lower().endswith(SETTINGS_SUFFIXES) or bool(SETTINGS.search(head[:HEAD]))


def no_disk(name: str, head: bytes) -> UsageError:
    """Return the error for a file that is not a supported disk image."""
    for magic, what, cure in FOREIGN:
        if head.startswith(magic):
            return UsageError(f"{name} is {what}", cure=cure)
    if is_settings(name, head):
        return UsageError(
            f"{name} is a VM's settings file that Bob does not read",
            cure="Export the VM as an OVA, or pass its disks with --cores and --memory.",
        )
    what = "is not a bootable disk image" if head else "is empty"
    if head.removeprefix(BOM).lstrip()[:1] == b"<":
        is_xml = b"<?xml" in head and b"html" not in head.lower()
        what = f"is {'an XML document' if is_xml else 'a web page'}, not a disk image"
    return UsageError(f"{name} {what}", cure="Use qcow2, raw, VMDK, VHD, VHDX, VDI, OVA or ISO.")
