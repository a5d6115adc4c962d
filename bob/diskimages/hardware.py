"""Chooses the virtual hardware that a guest can boot on, as Glance's image properties. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass

from bob.diskimages.appliance import Appliance
from bob.errors import UsageError

ARCHITECTURES = {
    "x86_64": r"amd64|x86[_-]64|x64",
    "aarch64": r"arm64|aarch64",
    "ppc64le": r"ppc64(le|el)",
    "riscv64": r"riscv64",
    "s390x": r"s390x",
}
WINDOWS = r"windows|(?<![a-z])win(\d|xp|net|vista|longhorn)|server_eval"
BEFORE_AHCI = r"win(dows)?[ _-]?(server )?(xp|net|200[03]|9[58])"
# Distributions whose initramfs has only the drivers for the hardware they were installed on.
HOST_ONLY = r"rhel|red ?hat|centos|rocky|alma|oracle|fedora|sles|suse|photon"
LINUX = r"linux|debian|ubuntu|alpine"
OF_KVM = ("qcow2", "raw")
WATCHDOG = {"hw_watchdog_action": "pause"}  # so that the host notices it, resets the VM and alerts


@dataclass(frozen=True)
class Choices:
    """The user's hardware options. Anything unset is detected."""

    firmware: str = ""
    secure_boot: bool = False
    tpm: bool = False
    bus: str = ""

    def __post_init__(self) -> None:
        if self.secure_boot and self.firmware == "bios":
            raise UsageError("Secure Boot needs UEFI", cure="Leave out --firmware bios.")


def family(guest: Appliance) -> str:
    """Guess the OS family from the guest's description, else its file systems, else its name."""
    found = guest.boot.file_systems
    by_disk = "rhel" if found & {"xfs", "btrfs"} else "linux" if "ext" in found else ""
    for text in (guest.system, by_disk or ("windows" if "ntfs" in found else ""), guest.name):
        for name, words in (("windows", WINDOWS), ("host-only", HOST_ONLY), ("linux", LINUX)):
            if re.search(words, text.lower()):
                return name
    return ""


def disk_bus(guest: Appliance, *, installed: bool) -> str:
    """Choose a disk bus that the guest can boot from.

    `installed` means the guest has run on other hardware, unlike a cloud image or an installer.
    """
    kind, disk_format = family(guest), guest.root.format
    if guest.bus in ("virtio", "scsi", "sata", "ide"):
        return guest.bus
    if "virtio" in guest.controller.lower():
        return "scsi" if "scsi" in guest.controller.lower() else "virtio"
    if re.search(BEFORE_AHCI, guest.system.lower()):
        return "ide"
    if disk_format == "iso":
        return "virtio" if kind in ("linux", "host-only") else "sata"
    if not installed:
        return "sata" if kind == "windows" and disk_format not in OF_KVM else "virtio"
    if disk_format in OF_KVM and kind != "windows" and not guest.controller:
        return "virtio"
    return "scsi" if kind == "linux" else "sata"  # with either, the disks stay /dev/sd*


def firmware(guest: Appliance, chosen: Choices) -> str:
    """Choose BIOS or UEFI. If both work, prefer BIOS, which needs no stored boot entry."""
    needs_uefi = guest.boot.uefi and (chosen.tpm or not guest.boot.bios)
    detected = guest.firmware or ("uefi" if needs_uefi else "bios")
    return "uefi" if chosen.secure_boot else chosen.firmware or detected


def architecture(name: str, loaders: frozenset[str] = frozenset()) -> str:
    """Guess the architecture from the boot loader, else the name; return "" if unknown."""
    named = (each for each, words in ARCHITECTURES.items() if re.search(words, name.lower()))
    return next(iter(loaders) if len(loaders) == 1 else named, "")


def properties(guest: Appliance, chosen: Choices, *, installed: bool) -> dict[str, str]:
    """Return the guest's Glance image properties. Raises `UsageError` for conflicting choices."""
    bus, kind = chosen.bus or disk_bus(guest, installed=installed), family(guest)
    uefi = firmware(guest, chosen) == "uefi"
    if uefi and bus == "ide":
        raise UsageError("a UEFI machine has no IDE bus", cure="Use --bus sata.")
    found = {"hw_disk_bus": bus, "hw_qemu_guest_agent": "yes"}
    if arch := architecture(f"{guest.name} {guest.root.file.name}", guest.boot.loaders):
        found["architecture"] = arch
    if (uefi or bus == "sata") and arch in ("", "x86_64"):
        found["hw_machine_type"] = "q35"
    if uefi:
        found["hw_firmware_type"] = "uefi"
        if chosen.secure_boot or guest.secure_boot:
            found["os_secure_boot"] = "required"
    if chosen.tpm or guest.tpm:
        found |= {"hw_tpm_version": "2.0", "hw_tpm_model": "tpm-crb"}
    if bus == "scsi" or (uefi and bus == "virtio" and kind != "windows"):
        # Cloud kernels have no driver for q35's SATA, where the config drive would be.
        found |= {"hw_scsi_model": "virtio-scsi", "hw_cdrom_bus": "scsi"}
    has_virtio = "virtio" in guest.nic.lower() if guest.nic else bus not in ("sata", "ide")
    if not has_virtio and kind not in ("linux", "host-only"):
        found["hw_vif_model"] = "rtl8139" if bus == "ide" else "e1000e"
    if kind == "windows":
        found |= {"os_type": "windows", "hw_video_model": "vga"}
    elif kind:  # the device does nothing until the guest opens it
        found |= WATCHDOG
    return found


def warnings(guest: Appliance, chosen: Choices) -> Iterator[str]:
    """Yield warnings about what is not imported and what may prevent booting."""
    yield from guest.notes
    if guest.tpm:
        yield "it gets a new, empty TPM: BitLocker will ask for its recovery key"
    if firmware(guest, chosen) == "uefi" and not guest.boot.loaders and guest.root.format != "iso":
        yield (
            "its disk has no EFI/BOOT/BOOTX64.EFI, so it may stop at the UEFI shell. Start its "
            "boot loader there once, then run in the guest: grub-install --removable"
        )


def mbr_warning(guest: Appliance) -> str:
    """Return why Nova will not boot the guest from a host's local disk, or ""."""
    return guest.boot.mbr_fault and (
        f"on hosts without Ceph, {guest.root.file.name} fails Nova's safety check: "
        f"{guest.boot.mbr_fault}"
    )
