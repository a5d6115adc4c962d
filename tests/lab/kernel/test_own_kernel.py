"""What containers cannot show: udev's names, renamed and failing disks, a real power cut."""

from __future__ import annotations

import inspect

import pytest

from bob.provision.wiping import blockdev_script
from sidecars.runtime import files
from tests.lab.kernel.host import KernelHost

pytestmark = [pytest.mark.full, pytest.mark.alone]
OSD, DIRECTORY = "11111111-0000-4000-8000-000000000000", "/var/lib/ceph/osd/ceph-0"
WWN = "0x5000c500a1b2c3d4"
NAMESPACE = "nvme-nvme.1b36-4e31-51454d55204e564d65204374726c-0000000"  # vendor, serial, model
SECTORS_4K = "logical_block_size=4096,physical_block_size=4096"


@pytest.fixture
def host(tmp_path):
    made = KernelHost(tmp_path)
    yield made
    made.power_off()


def test_each_kind_of_disk_gets_a_stable_name_and_the_right_state(host):
    host.boot(
        *host.drive("virtio"), "-device", "virtio-blk-pci,drive=virtio,serial=V1",
        *host.drive("dying", failing=True), "-device", "virtio-blk-pci,drive=dying,serial=DYING",
        "-device", "virtio-scsi-pci",
        *host.drive("sas"), "-device", f"scsi-hd,drive=sas,wwn={WWN},removable=on",
        *host.drive("sas", path="again"), "-device", f"scsi-hd,drive=again,wwn={WWN}",
        "-device", "nvme,serial=N1",
        *host.drive("first"), "-device", "nvme-ns,drive=first",
        *host.drive("second"), "-device", "nvme-ns,drive=second",
        "-device", "qemu-xhci", *host.drive("usb"), "-device", "usb-storage,drive=usb,serial=U1",
    )  # fmt: skip
    host.run(f"pvcreate /dev/disk/by-id/{NAMESPACE}2 && udevadm settle && modprobe openvswitch")
    found = host.disks()
    assert {name.partition("_")[0]: disk.state for name, disk in found.items()} == {
        "vda": "data",
        "virtio-V1": "empty",
        "virtio-DYING": "unreadable",
        f"wwn-{WWN}": "empty",
        f"{NAMESPACE}1": "empty",
        f"{NAMESPACE}2": "data",
        "usb-QEMU": "removable",
    }
    host.run(f"modprobe dm-multipath; multipath {found[f'wwn-{WWN}'].path}; udevadm settle")
    (shared,) = (disk for disk in host.disks().values() if disk.wwid == WWN[2:])
    assert (shared.name, shared.state) == ("dm-0", "empty")


def test_an_osd_on_4kn_sectors_is_found_after_a_power_cut_that_renames_disks(host):
    osd = [*host.drive("osd"), "-device", f"virtio-blk-pci,drive=osd,{SECTORS_4K}"]
    other = [*host.drive("other"), "-device", "virtio-blk-pci,drive=other"]
    as_ceph = "setpriv --reuid=ceph --regid=ceph --init-groups"
    host.boot(*osd, *other)
    host.run("cat >/root/blockdev.py", blockdev_script())
    host.run(
        f"echo precious | dd of=/dev/vdc; install -d -o ceph -g ceph {DIRECTORY}; "
        f"ln -s /dev/vdb {DIRECTORY}/block; chown ceph: /dev/vdb; "
        f"printf '[global]\\nfsid = {OSD}\\n' >/etc/ceph/ceph.conf; "
        f"{as_ceph} ceph-osd --mkfs -i 0 --osd-uuid {OSD} --no-mon-config && sync"
    )
    program = inspect.getsource(files)
    program += "write_durably(Path('/root/state'), 'kept')\nPath('/root/plain').write_text('x')"
    host.run("python3 -", program)

    host.boot(*other, *osd)
    assert host.run("cat /root/state; cat /root/plain 2>/dev/null || true") == "kept"
    host.run(f"python3 -I /root/blockdev.py link {DIRECTORY}")
    assert host.run(f"readlink {DIRECTORY}/block") == "/dev/vdc"
    host.run(f"{as_ceph} ceph-bluestore-tool fsck --path {DIRECTORY}")
    host.run(f"ln -sf /dev/vdb {DIRECTORY}/block; python3 -I /root/blockdev.py erase {DIRECTORY}")
    assert {name: disk.state for name, disk in host.disks().items()} == {
        "vda": "data", "vdb": "data", "vdc": "empty",
    }  # fmt: skip
