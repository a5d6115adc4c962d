"""A single host: its Ceph grows to three replicas, and without Ceph its VMs are backed up."""

import json

import pytest

from bob.sandbox.equipment import Equipment
from tests.disks import sh
from tests.lab import day_two, ssh_guest
from tests.lab.clouds import Cloud
from tests.lab.everyday import MARKS, inside, run, shown
from tests.lab.harness import LONG, Lab, await_true
from tests.lab.sandboxes import sandboxes
from tests.lab.test_grow_cloud import add_hosts

pytestmark = [*MARKS[1:], pytest.mark.day_two, pytest.mark.usefixtures("without_orphans")]


@pytest.fixture
def bring_up():
    with sandboxes() as factory:
        yield factory


def pools(lab):
    found = json.loads(lab.on("n1", "ceph osd pool ls detail -f json"))
    return {(e["size"], e["min_size"]) for e in found if e["pool_name"] in ("vms", "volumes")}


def test_its_ceph_gets_three_replicas_on_three_hosts(bring_up, tmp_path):
    lab = Lab(bring_up("one", 3, Equipment(one_nic=True)), tmp_path / "state")
    cloud, file, read = Cloud(lab), tmp_path / "cluster.yaml", "rbd export vms/kept - | md5sum"
    day_two.init_one_host(cloud, file)
    cloud.bob("deploy", "ceph", "--yes")
    lab.on("n1", "head -c 64M /dev/urandom | rbd import - vms/kept")
    before = lab.on("n1", read)
    assert pools(lab) == {(1, 1)}
    assert "healthy" in cloud.bob("storage", "status")

    add_hosts(cloud, file)
    await_true(lambda: pools(lab) == {(3, 2)}, what="three replicas", deadline=3 * LONG, interval=5)
    await_true(
        lambda: "any one host may fail" in run(cloud, "storage", "status").stdout,
        what="a Ceph that can lose a host", deadline=LONG, interval=5,
    )  # fmt: skip
    for host in ("n2", "n3"):  # promoted meanwhile, and they need the admin key for backups
        await_true(lambda n=host: lab.on(n, read) == before, what="the data", deadline=LONG)


def test_a_vm_on_a_local_disk_is_backed_up_restored_and_exported(bring_up, key, tmp_path):
    lab = Lab(bring_up("local", 1, Equipment(one_nic=True)), tmp_path / "state")
    cloud = day_two.one_host_cloud(Cloud(lab), tmp_path / "cluster.yaml", ceph=False)
    ssh_guest.add(cloud, tmp_path)
    cloud.bob("launch", "web", "--key", key, *ssh_guest.SIZE)
    with day_two.backup_target(cloud, tmp_path):
        inside(cloud, "web", "echo first >note")  # no sync: only the freeze brings it to the disk
        cloud.bob("backups", "run")
        inside(cloud, "web", "echo second >note")
        cloud.bob("vm", "stop", "web")
        cloud.bob("vm", "backup", "web")
        cloud.bob("vm", "start", "web")
        first, _ = cloud.asked("backups", "ls", "web")["backups"]

        cloud.bob("vm", "restore", "web", "--at", first["id"], "--yes")
        assert (first["frozen"], inside(cloud, "web", "cat note")) == (True, ["first"])
        cloud.bob("vm", "restore", "web", "--as", "copy")
        assert inside(cloud, "copy", "cat note") == ["second"]
        cloud.bob("vm", "backup", "copy")
        day_two.install_kernel(lab, "n1")
        cloud.bob("vm", "restore", "copy", "--file", "/dev/sda1:/note", "--to", str(tmp_path))
        assert (tmp_path / "note").read_text() == "second\n"
    assert "None" in lab.on("n1", f"virsh domjobinfo {shown(cloud, 'copy')['id']}")
    assert lab.on("n1", "ls /var/lib/nova/bob-restore; ss -Hltn sport 10809") == ""

    (tmp_path / "mbr.raw").write_bytes(bytes(510) + b"\x55\xaa" + bytes(2**20))
    assert "Nova's safety check" in run(cloud, "vm", "import", str(tmp_path / "mbr.raw")).stderr
    cloud.bob("vm", "export", "copy", str(tmp_path / "copy.qcow2"))
    assert "virtual size: 1 GiB" in sh(tmp_path, "qemu-img info copy.qcow2")
    cloud.bob(
        "vm",
        "import",
        str(tmp_path / "copy.qcow2"),
        "--name=back",
        "--memory=192MB",
        "--user=root",
        "--key",
        key,
    )
    assert inside(cloud, "back", "cat note") == ["second"]
