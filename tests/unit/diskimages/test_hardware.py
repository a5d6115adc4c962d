"""The hardware that a guest gets."""

from pathlib import Path

import pytest

from bob.diskimages.appliance import Appliance
from bob.diskimages.boot import Boot
from bob.diskimages.disk import Disk
from bob.diskimages.files import File
from bob.diskimages.hardware import Choices, properties, warnings
from bob.diskimages.sources import name_of


def guest(kind, name="vm", **fields):
    return Appliance(name, (Disk(File(name, Path(), 0), kind, {}, 1),), **fields)


def holding(*file_systems):
    return Boot(file_systems=frozenset(file_systems))


@pytest.mark.parametrize(
    ("vm", "installed", "bus", "nic"),
    [
        (guest("vmdk", system="windows2019srv_64Guest"), True, "sata", "e1000e"),
        (guest("vmdk", system="winXPProGuest"), True, "ide", "rtl8139"),
        (guest("vmdk", system="rhel8_64Guest Red Hat Linux"), True, "sata", None),
        (guest("vmdk", system="ubuntu64Guest"), True, "scsi", None),
        (guest("vmdk", system="Windows", controller="VirtioSCSI"), True, "scsi", None),
        (
            guest("vmdk", system="otherGuest", controller="virtio", nic="E1000"),
            True,
            "virtio",
            "e1000e",
        ),
        (guest("vmdk", system="Windows", controller="AHCI", nic="virtio"), True, "sata", None),
        (guest("vhdx", boot=holding("ext")), True, "scsi", None),
        (guest("vhdx", boot=holding("xfs")), True, "sata", None),
        (guest("vhdx"), True, "sata", "e1000e"),
        (guest("qcow2"), True, "virtio", None),
        (guest("qcow2", boot=holding("ntfs")), True, "sata", "e1000e"),
        (guest("qcow2", "windows-cloud"), False, "virtio", None),
        (guest("iso", "debian-13-netinst"), False, "virtio", None),
        (guest("iso", "unknown"), False, "sata", "e1000e"),
    ],
)
def test_bus_and_nic_need_no_new_driver(vm, installed, bus, nic):
    found = properties(vm, Choices(), installed=installed)

    assert (found["hw_disk_bus"], found.get("hw_vif_model")) == (bus, nic)


def test_a_missing_fallback_loader_is_reported():
    (warning,) = warnings(guest("vmdk", boot=Boot(uefi=True)), Choices())

    assert "grub-install --removable" in warning


def test_names_lose_only_their_extensions():
    files = "ubuntu-24.04.img", "ubuntu-24.04.tar.gz", "a/ubuntu-24.04.qcow2.xz"

    assert set(map(name_of, files)) == {"ubuntu-24.04"}
