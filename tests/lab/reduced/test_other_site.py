"""The sandbox is destroyed, and its VMs come back on a host with another name and address."""

import pytest

import bob.sandbox
from bob.sandbox.equipment import Equipment
from tests.lab import day_two, ssh_guest
from tests.lab.clouds import Cloud
from tests.lab.everyday import MARKS, inside, run, shown, tiny
from tests.lab.harness import Lab

pytestmark = [*MARKS[1:], pytest.mark.day_two]


@pytest.fixture(autouse=True)
def without_leftovers():
    """The cloud does not outlive this test."""


def test_a_file_is_read_in_its_guest_at_another_site(cloud, key, sandbox_factory, tmp_path):
    ssh_guest.add(cloud, tmp_path)
    login = "--file", f"{tmp_path}/clouds.yaml"
    cloud.bob("user", "add", "clerk", "--project", "shop", "--cores", "3", *login)
    cloud.lab.bob("launch", "till", "--key", key, *ssh_guest.SIZE, "--cluster", login[1])
    cloud.bob("vm", "disk", "add", "till", "1")
    inside(cloud, "till", "until [ -b /dev/vdb ]; do sleep 1; done")
    inside(cloud, "till", "echo survives | tee note | dd of=/dev/vdb conv=fsync")
    for name in ("plain", "skipped"):
        tiny(cloud, key, name)
    cloud.openstack().create_volume(1, name="archive")
    old = shown(cloud, "till")
    with day_two.outside(cloud.lab, tmp_path) as target:
        cloud.bob("backups", "target", "add", "far", *target)
        cloud.bob("backups", "run", "--target", "far")
    # While the old one exists, the new one gets other subnets.
    lab = Lab(sandbox_factory("site", 1, Equipment(one_nic=True)), tmp_path / "state")
    bob.sandbox.down(cloud.lab.sandbox.name)

    lab.on("n1", "hostname phoenix")
    new = day_two.one_host_cloud(Cloud(lab), tmp_path / "cluster.yaml")
    with day_two.outside(lab, tmp_path, "-R") as target:
        assert "add --read-only" in run(new, "backups", "target", "add", "old", *target).stderr
        new.bob("backups", "target", "add", "old", *target, "--read-only")
        words = "backups", "import", "old", "--yes", "--first", "till", "--skip", "skipped"
        assert "has 0 such networks" in run(new, *words, "--network", "lan=none").stderr
        for _ in range(2):
            new.bob(*words, "--network", "lan=lan")
        assert "read-only" in run(new, "vm", "backup", "till").stderr

    names = [each["name"] for each in new.asked("vm", "ls")["machines"]]
    assert ([names.count(each) for each in ("till", "plain", "skipped")]) == [1, 1, 0]
    assert (shown(new, "till")["host"], old["host"][0]) == ("phoenix", "n")
    assert shown(new, "till")["address"].split(".")[:3] != old["address"].split(".")[:3]
    assert inside(new, "till", "head -qn1 note /dev/vdb", "--key", key) == ["survives"] * 2
    (shop,) = (each for each in new.asked("project", "ls")["projects"] if each["name"] == "shop")
    assert (shop["vms"], shop["quota"]["cores"]) == (1, 3)
    assert new.openstack().get_volume("archive").status == "available"
