"""What `bob vm export` writes, `bob vm import` reads back."""

from dataclasses import replace

import pytest

from bob.diskimages import hardware, writing
from bob.diskimages.appliance import Appliance
from bob.diskimages.files import workspace
from bob.diskimages.sources import read_all
from tests.disks import sh

pytestmark = pytest.mark.vms
VM = Appliance('a <b> & "ü"', (), 3, 1536, ("fa:16:3e:00:00:01", "fa:16:3e:00:00:02"))


@pytest.mark.parametrize(
    "vm",
    [
        replace(VM, firmware="bios", bus="virtio", nic="virtio"),
        replace(
            VM,
            firmware="uefi",
            bus="sata",
            nic="e1000e",
            system="windows",
            secure_boot=True,
            tpm=True,
        ),
    ],
)
def test_an_ova_keeps_the_hardware_and_the_disks(vm, tmp_path):
    sh(tmp_path, "for n in 0 1; do head -c 3M /dev/urandom >$n; cp $n $n.raw; done")
    disks = [writing.convert(tmp_path / n, "raw", tmp_path / f"{n}.vmdk", 2**23) for n in "01"]
    writing.write_ova(vm, disks, tmp_path / "vm.ova")

    with workspace(2**30, print) as work:
        (read,) = read_all([str(tmp_path / "vm.ova")], work, "", ())
        for number, disk in enumerate(read.disks):
            (tmp_path / "source").write_text(disk.source)
            assert "identical" in sh(tmp_path, f'qemu-img compare "$(cat source)" {number}.raw')
    same = "name", "cores", "memory", "macs", "firmware", "secure_boot", "tpm"
    assert [getattr(read, each) for each in same] == [getattr(vm, each) for each in same]
    assert (read.notes, [each.size for each in read.disks]) == ((), [2**23] * 2)
    chosen = hardware.properties(read, hardware.Choices(), installed=True)
    assert (chosen["hw_disk_bus"], chosen.get("hw_vif_model", "virtio")) == (vm.bus, vm.nic)
