"""The survey of disks and the erase function on real block devices: loop devices of this test."""

from __future__ import annotations

import fcntl
import os
import subprocess
import sys

import pytest

from bob.discovery import hardware
from bob.machine import blockdev
from bob.machine.blockdev import Devices, Refused, Target
from bob.provision.wiping import blockdev_script
from bob.sandbox import drives

OSD = "11111111-0000-4000-8000-000000000000"
SIZE = 64 * 2**20
WWID = "naa.5000c500a1b2c3d4"
# As a host sees them: its own /dev and /sys/block, and none of this machine's disks.
INSIDE = """\
set -e; root=$1; shift
for name in null zero; do touch $root/dev/$name; mount --bind /dev/$name $root/dev/$name; done
mount --rbind $root/dev /dev; mount --bind $root/sys/block /sys/block
exec "$@"
"""


class Host:
    def __init__(self, root):
        self.root, self.devices = root, Devices(root)
        files = [root / name for name in ("vdb", "vdc")]
        for file in files:
            file.touch()
            os.truncate(file, SIZE)
        self.held = drives.attach("n1", files, root / "dev", root / "sys")
        self.vdb, self.vdc = root / "dev/vdb", root / "dev/vdc"

    def run(self, *argv, text=""):
        command = ["unshare", "--mount", "sh", "-c", INSIDE, "sh", self.root, *argv]
        return subprocess.run(command, input=text, capture_output=True, text=True, timeout=60)

    def survey(self):
        found = hardware.parse("n1", self.run("sh", "-s", text=hardware.SCRIPT).stdout)
        return {disk.name: disk for disk in found.disks}

    def target(self, name):
        disk = self.survey()[name]
        return Target(str(self.root / "dev" / name), disk.identity, fingerprint=disk.fingerprint)

    def sysfs(self, path, text):
        file = self.root / "sys/block" / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"{text}\n")


@pytest.fixture
def host(tmp_path):
    made = Host(tmp_path)
    yield made
    for descriptor in made.held:
        os.close(descriptor)


def write(disk, content, at=0):
    with disk.open("r+b") as device:
        device.seek(at)
        device.write(content)
        device.flush()
        os.fsync(device.fileno())


@pytest.mark.parametrize("at", [0, 5 * 2**20, SIZE - 4])
def test_data_without_a_signature_is_not_empty_and_can_be_wiped(host, at):
    host.sysfs("vdb/device/serial", " WD  Blue 123 ")
    write(host.vdb, b"LUKS"[::-1], at)
    assert {name: disk.state for name, disk in host.survey().items()} == {
        "vdb": "data", "vdc": "empty",
    }  # fmt: skip
    host.devices.erase(host.target("vdb"))
    found = host.survey()["vdb"]
    assert (found.state, found.identity) == ("empty", "WD_Blue_123")
    assert found.alias == drives.stable_name("n1", "vdb")


def test_a_mounted_disk_is_refused(host, tmp_path):
    subprocess.run(["mkfs.ext4", "-q", host.vdb], check=True)
    (tmp_path / "mnt").mkdir()
    subprocess.run(["mount", "-o", "ro", host.vdb, tmp_path / "mnt"], check=True)
    try:
        with pytest.raises(Refused, match="mounted or in use"):
            host.devices.erase(host.target("vdb"))
    finally:
        subprocess.run(["umount", tmp_path / "mnt"], check=True)
    assert not host.devices.is_blank(host.vdb)


def test_a_disk_that_a_daemon_has_locked_is_refused(host, monkeypatch):
    monkeypatch.setattr(blockdev, "LOCK_SECONDS", 0.0)
    write(host.vdb, b"data")
    with host.vdb.open("r+b") as daemon, pytest.raises(Refused, match="in use"):
        fcntl.flock(daemon, fcntl.LOCK_EX)
        host.devices.erase(host.target("vdb"))


def test_reset_erases_the_disk_with_the_label_and_not_where_the_link_leads(host, tmp_path):
    write(host.vdb, b"the system")
    write(host.vdc, f"bluestore block device\n{OSD}\n".encode())
    assert [disk.osd for disk in host.survey().values()] == ["", OSD]
    directory = tmp_path / "ceph-0"
    directory.mkdir()
    (directory / "fsid").write_text(f"{OSD}\n")
    (directory / "block").symlink_to("/dev/vdb")
    done = host.run(sys.executable, "-I", "-", "erase", directory, text=blockdev_script())
    assert done.returncode == 0, done.stderr
    assert [disk.state for disk in host.survey().values()] == ["data", "empty"]


def test_two_paths_to_one_disk_are_one_disk(host):
    for name in ("vdb", "vdc"):
        host.sysfs(f"{name}/device/wwid", WWID)
    (disk,) = host.survey().values()
    assert disk.called("/dev/vdc")


def test_a_multipath_device_stands_for_its_paths(host):
    for directory in ("dev", "sys/block"):
        (host.root / directory / "vdc").rename(host.root / directory / "dm-0")
    host.sysfs("dm-0/dm/uuid", f"mpath-3{WWID[4:]}")
    (host.root / "sys/block/vdb/holders/dm-0").symlink_to("../../dm-0")
    (disk,) = host.survey().values()
    assert (disk.name, disk.state, disk.wwid) == ("dm-0", "empty", WWID[4:])


def test_disks_are_removable_by_their_bus(host):
    host.sysfs("vdb/removable", "1")  # a hot-swap bay
    (host.root / "dev/usb1").mkdir()
    (host.root / "sys/block/vdc").rename(host.root / "dev/usb1/vdc")
    (host.root / "sys/block/vdc").symlink_to("/dev/usb1/vdc")
    assert [disk.state for disk in host.survey().values()] == ["empty", "removable"]
