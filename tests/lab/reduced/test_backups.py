"""Backups, restores and drills of real VMs."""

from __future__ import annotations

import pytest

from bob.cloud import defaults
from tests.lab import day_two, tiny_guest
from tests.lab.everyday import MARKS, inside, rbd_images, run, shown, tiny
from tests.lab.harness import LONG, await_true
from tests.lab.upgrade_cloud.probes import killing_leaders

pytestmark = [*MARKS[1:], pytest.mark.day_two]
READ = "sudo mount /dev/vdb /mnt; cat note /mnt/note"
# After the first login, cloud-init grows the root file system, and ext4 then fills its new inode
# tables. That changes about 100 MB, which an incremental backup rightly reads.
SETTLE = "sudo cloud-init status --wait; sudo mount -o remount,noinit_itable /"


@pytest.fixture(scope="module", autouse=True)
def target(cloud, tmp_path_factory):
    directory = tmp_path_factory.mktemp("target")
    with day_two.backup_target(cloud, directory):
        yield directory / "repository"
    assert snapshots(cloud) == []
    assert "bob-restore" not in str(rbd_images(cloud))


def snapshots(cloud):
    listed = cloud.lab.on("n1", "rbd ls -l vms; rbd ls -l volumes").split()
    return [each for each in listed if "@backup." in each]


def backups(cloud, *name):
    return cloud.asked("backups", "ls", *name)["backups"]


def with_data(cloud, key, name):
    """A tiny VM with a volume that has 100 MB."""
    (vm,) = tiny(cloud, key, name)
    volume = cloud.asked("vm", "disk", "add", name, "1")["disks"][1]["volume"]
    fill = "--io-type write --io-size 4M --io-total 100M"
    cloud.lab.on("n1", f"rbd bench {fill} volumes/volume-{volume}")
    return vm, volume


def test_a_vm_comes_back_in_place_after_its_deletion_and_in_a_drill(cloud, key):
    vm = cloud.launch(key, "web")
    cloud.bob("vm", "disk", "add", "web", "1")
    inside(cloud, "web", SETTLE)
    inside(cloud, "web", "sudo sh -ec 'mkfs.ext4 -q /dev/vdb; mount /dev/vdb /mnt'")
    for word in ("first", "second"):  # no sync: only the freeze brings it to the disks
        inside(cloud, "web", f"echo {word} | sudo tee note /mnt/note")
        cloud.bob("vm", "backup", "web")
    first, second = backups(cloud, "web")
    assert first["frozen"]
    assert second["read"] < first["read"] / 10
    cloud.bob("vm", "snapshot", "web", "kept")
    cloud.bob("vm", "restore", "web", "--at", first["time"], "--yes")
    assert inside(cloud, "web", READ) == ["first", "first"]
    cloud.bob("vm", "backup", "web")
    cloud.bob("vm", "rollback", "web", "kept", "--yes")
    assert inside(cloud, "web", READ) == ["second", "second"]
    cloud.bob("vm", "rm", "web", "--yes")
    assert vm["id"] not in str(rbd_images(cloud))
    cloud.bob("vm", "restore", "web", "--at", second["id"])
    assert shown(cloud, "web")["address"] == vm["address"]
    assert inside(cloud, "web", READ) == ["second", "second"]
    cloud.bob("vm", "snapshot", "web", "works")
    cloud.bob("vm", "rm", "web", "--yes")

    cloud.bob("backups", "drill")
    (known,) = cloud.asked("backups", "target", "ls")["targets"]
    assert known["drill"]["proof"] == "its guest agent answered"
    assert "bob-drill" not in cloud.bob("vm", "ls")


def test_single_files(cloud, key, tmp_path):
    day_two.install_kernel(cloud.lab, "n1")
    cloud.launch(key, "files")
    inside(cloud, "files", "echo kept >'my note'")
    cloud.bob("vm", "backup", "files")
    cloud.bob("vm", "rm", "files", "--yes")
    words = "vm", "restore", "files", "--to", str(tmp_path), "--file"
    for path in ("/home/debian", "/dev/sda1:/home/debian/my note"):
        cloud.bob(*words, path)
    assert [each.read_text() for each in tmp_path.rglob("my note")] == ["kept\n"] * 2
    assert "already exists" in run(cloud, *words, "/home/debian").stderr
    assert "No such file" in run(cloud, *words, "/nothing").stderr


def test_a_run_survives_its_leader_and_a_deleted_vm(cloud, key):
    tiny(cloud, key, "cache")
    cloud.bob("vm", "backup", "cache", "--exclude")
    doomed, volume = with_data(cloud, key, "doomed")
    with_data(cloud, key, "stays")
    spare = cloud.openstack().create_volume(1, name="spare")
    cloud.bob("backups", "schedule", "daily", "--limit", "8", "--drills", "off", "--parallel", "1")
    day_two.await_said(cloud.lab, "backing up stays: ")
    cloud.lab.on(day_two.leader(cloud.lab), "systemctl kill --signal KILL bob-agent")
    day_two.await_said(cloud.lab, "backing up doomed: ")
    cloud.bob("vm", "rm", "doomed", "--yes")
    day_two.await_idle(cloud.lab)
    cloud.bob("backups", "schedule", "off", "--limit", "0", "--parallel", "4")
    (known,) = cloud.asked("backups", "target", "ls")["targets"]
    assert (known["errors"], bool(known["last_complete"])) == ({}, True)
    names = {each["name"] for each in backups(cloud)}
    assert (names >= {"stays", "spare", "tiny"}, "cache" in names) == (True, False)
    assert len(backups(cloud, cloud.lab.sandbox.name)) == 1
    assert not any(ident in str(rbd_images(cloud)) for ident in (doomed["id"], volume))
    disks = [each.partition("@")[0] for each in snapshots(cloud)]
    assert len(disks) == len(set(disks))

    cloud.bob("vm", "restore", "stays", "--as", "copy")
    assert shown(cloud, "copy")["address"] != shown(cloud, "stays")["address"]
    cloud.bob("backups", "restore", "tiny", "--as", "from-image")
    made = cloud.openstack().get_volume("from-image")
    assert "tiny guest" in cloud.lab.on(
        "n1", f"rbd export volumes/volume-{made.id} - | head -c 512 | cat -v"
    )
    for each in (spare, made):
        cloud.openstack().delete_volume(each.id)
    cloud.bob("vm", "rm", "cache", "stays", "copy", "--yes")


def test_a_restore_survives_the_loss_of_its_leader_in_any_step(cloud, key):
    def digest(name):
        (volume,) = cloud.openstack().compute.get_server(shown(cloud, name)["id"]).attached_volumes
        return cloud.lab.on(
            "n1", f"rbd export volumes/volume-{volume.id} - | head -c 128M | md5sum"
        )

    with_data(cloud, key, "first")
    cloud.bob("vm", "backup", "first")
    with killing_leaders(cloud, kind="restore-vm") as killed:
        cloud.bob("vm", "restore", "first", "--as", "second")
    assert {"fetch", "create", "swap"} <= set(killed)
    assert (digest("second"), shown(cloud, "second")["state"]) == (digest("first"), "runs")
    assert "bob-restore" not in cloud.bob("images", "ls", "--vm")
    cloud.bob("vm", "rm", "first", "second", "--yes")


def test_volumes_keep_their_settings_and_an_ephemeral_disk_is_not_rolled_back(cloud, key):
    api = cloud.openstack()
    flavor = api.compute.create_flavor(name="ephemeral", vcpus=1, ram=128, disk=1, ephemeral=1)
    vm = api.create_server(
        "own", image=tiny_guest.image(api).id, flavor=flavor.id, wait=True, auto_ip=False,
        network=defaults.find_network(api).id,
    )  # fmt: skip
    for name, metadata in (("data", {"tier": "gold"}), ("scratch", {"backup": "off"})):
        api.attach_volume(vm, api.create_volume(1, name=name, metadata=metadata))

    assert "lacks its flavor's ephemeral disk" in run(cloud, "vm", "snapshot", "own", "a").stderr
    assert "would erase" in run(cloud, "vm", "rollback", "own", "--yes").stderr
    cloud.bob("vm", "backup", "own")
    assert backups(cloud, "own")[0]["excluded"] == [
        f"volumes/volume-{api.get_volume('scratch').id}"
    ]
    cloud.bob("vm", "restore", "own", "--as", "twin")
    cloud.bob("vm", "rm", "own", "twin", "--yes")

    left = [each for each in api.list_volumes() if each.name in ("data", "scratch")]
    assert sorted((each.name, *each.metadata.values()) for each in left) == [
        ("data", "gold"), ("data", "gold"), ("scratch", "off"), ("scratch", "off"),
    ]  # fmt: skip
    for each in left:
        api.delete_volume(each.id)
    api.compute.delete_flavor(flavor)
    cloud.bob("backups", "rm", "own", "--yes")


def test_a_prune_gives_way_to_a_restore(cloud, key):
    tiny(cloud, key, "pruned")
    for _ in range(2):
        cloud.bob("vm", "backup", "pruned")
    first, second = backups(cloud, "pruned")
    leader, slow = day_two.leader(cloud.lab), "/usr/local/bin/restic"
    wrapper = (
        'case "$*" in *prune*) touch /run/pruning; exec sleep 900;; esac; exec /usr/bin/restic "$@"'
    )
    cloud.lab.on(leader, f"printf '#!/bin/sh\\n%s\\n' '{wrapper}' >{slow}; chmod +x {slow}")
    try:
        cloud.bob("backups", "rm", first["id"], "--yes", "--detach", code=8)
        await_true(
            lambda: "pruning" in cloud.lab.on(leader, "ls /run"), what="prune", deadline=LONG
        )
        cloud.bob("vm", "restore", "pruned", "--yes")
    finally:
        cloud.lab.on(leader, f"rm -f {slow} /run/pruning")
    day_two.await_idle(cloud.lab)
    assert backups(cloud, "pruned") == [second]
    cloud.bob("vm", "rm", "pruned", "--yes")


def test_a_lost_target_and_a_damaged_backup_are_reported_and_harm_no_vm(cloud, key, target):
    with_data(cloud, key, "small")
    old = set(target.glob("data/*/*"))
    cloud.bob("vm", "backup", "small")
    before = snapshots(cloud)
    away = target.rename(target.with_name("away"))
    assert "has no repository" in run(cloud, "vm", "backup", "small").stderr
    day_two.await_finding(cloud.lab, "has no repository")
    away.rename(target)
    for pack in set(target.glob("data/*/*")) - old:
        pack.write_bytes(bytes(pack.stat().st_size))
    assert "damaged" in run(cloud, "vm", "restore", "small", "--yes").stderr
    assert (shown(cloud, "small")["state"], snapshots(cloud)) == ("runs", before)
    assert "1 backups of small are damaged" in run(cloud, "backups", "verify", "small").stderr
    assert backups(cloud, "small")[0]["damaged"]
    cloud.bob("backups", "repair", "--yes")
    cloud.bob("vm", "backup", "small")
    assert [each["damaged"] for each in backups(cloud, "small")] == [False]
    cloud.bob("vm", "rm", "small", "--yes")
