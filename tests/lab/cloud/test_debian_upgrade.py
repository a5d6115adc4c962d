"""The hosts of a running cloud move from Debian 12 to 13."""

import time

import pytest

from tests.lab import day_two, ssh_guest
from tests.lab.clouds import BUILD_SECONDS
from tests.lab.everyday import fencings, inside
from tests.lab.harness import LONG, await_true
from tests.lab.upgrade_cloud.probes import watching

pytestmark = [
    pytest.mark.day_two,
    pytest.mark.alone,
    pytest.mark.full,
    pytest.mark.timeout(6 * BUILD_SECONDS),
]
STATE = "cat note /proc/sys/kernel/random/boot_id"


def test_a_vm_keeps_running_and_ceph_and_bob_follow(cloud, small_vm, key):
    lab = cloud.lab

    def everywhere(script):
        return {lab.on(host, script).strip() for host in day_two.hosts(lab)}

    before = inside(cloud, "small", f"echo kept >note; sync; {STATE}"), fencings(cloud)
    assert everywhere("cut -d. -f1 /etc/debian_version") == {"12"}
    began = time.monotonic()
    with watching(cloud, small_vm["address"]) as seen:
        cloud.bob("update", "--debian", "13", "--yes", seconds=4 * BUILD_SECONDS)
        cloud.bob("upgrade", "-f", str(cloud.inventory), "--yes")
    print(f"upgrade: {time.monotonic() - began:.0f} s, {seen}")
    assert everywhere("cut -d. -f1 /etc/debian_version") == {"13"}
    python = "readlink /proc/$(systemctl show -P MainPID bob-agent)/exe"
    assert everywhere(python) == {"/usr/bin/python3.13"}
    await_true(
        lambda: "require_osd_release reef" in lab.on("n1", "ceph osd dump"),
        what="Ceph on Reef",
        deadline=LONG,
        interval=5,
    )
    assert (inside(cloud, "small", STATE), fencings(cloud)) == before
    assert "is reachable at" in cloud.bob("launch", "new", "--key", key, *ssh_guest.SIZE)
    lab.sound()
