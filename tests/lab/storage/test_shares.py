"""Shares, mounted by the kernels of real guests."""

import pytest

from tests.lab.company import eventually
from tests.lab.everyday import run
from tests.lab.network.project import pair
from tests.lab.storage.site import (
    DAEMONS,
    MARKS,
    await_finding,
    await_no_finding,
    mounting,
    share_failover,
)

pytestmark = MARKS


@pytest.fixture(scope="module")
def data(studio):
    made = studio.asked("share", "add", "data", "--size=1GB")
    for name in ("left", "right"):
        studio.launch(name)
        studio.ssh(name, mounting(made))
    return made


def test_a_snapshot_is_read_in_place_and_as_a_copy(studio, data):
    studio.ssh("left", "echo old >/data/note; chown 1234 /data/note")
    studio.bob("share", "snapshot", "data", "monday")
    studio.ssh("left", "echo new >/data/note")
    read = "cat /data/note /data/.snap/*/note; stat -c %u /data/note"
    assert studio.ssh("right", read).split() == ["new", "old", "1234"]
    copy = studio.asked("share", "add", "copy", "--from=data@monday")
    assert studio.ssh("right", f"{mounting(copy, '/c')}; cat /c/note; umount /c") == "old"
    for name in ("copy", "data@monday"):
        studio.bob("share", "rm", name, "--yes")
    assert studio.asked("share", "ls")["shares"] == [{k: data[k] for k in data if k != "schema"}]


def test_only_its_project_reaches_it_and_no_guest_reaches_ceph(cloud, studio, other, data):
    other.launch("stranger")
    neutron = cloud.openstack().network
    (port,) = neutron.ports(device_owner="bob:shares", project_id=studio.id)
    outside = neutron.create_ip(
        floating_network_id=next(neutron.ips()).floating_network_id,
        port_id=port.id,
        project_id=studio.id,
    )
    for export in (data["export"], f"{outside.floating_ip_address}:/data"):
        attempt = f"timeout 8 sh -c '{mounting({'export': export})}'; grep -c nfs /proc/mounts; :"
        assert other.ssh("stranger", attempt) == "0"
    assert other.asked("share", "ls")["shares"] == []
    monitor = cloud.lab.sandbox.node("n1").addresses["mgmt"]
    assert "ceph" not in studio.ssh("left", f"sleep 1 | nc -w 3 {monitor} 3300; :")
    (host, _), _ = pair(cloud, "nfs-")
    (listener,) = cloud.lab.on(host, "ss -Hltunp | awk '/ganesha/ { print $5 }'").split()
    assert "127.128." in listener


def test_bad_input_and_cleanup_scripts_delete_nothing(cloud, studio, data):
    for words, error in (
        ("add data --size=1GB", "already exists"),
        ("add a/b --size=1GB", "not a valid name"),
        ("add more", "needs a size"),
        ("add more --size=900TB", "quota"),
        ("add more --from=data@never", "no snapshot"),
    ):
        assert error in studio.bob("share", *words.split(), code=2)
    assert "use shares" in run(cloud, "undeploy", "shares", "--yes").stderr
    cinder = studio.openstack(studio.login).block_storage
    studio.ssh("left", "echo kept >/data/kept")
    cinder.delete_volume(data["id"])
    eventually(lambda: cinder.get_volume(data["id"]).status == "available", "the refusal")
    assert studio.ssh("right", "cat /data/kept") == "kept"


def test_a_deleted_port_comes_back_under_the_running_gateway(cloud, studio, data):
    neutron, before = studio.openstack(studio.login).network, sorted(pair(cloud, "nfs-"))
    admin = cloud.openstack().network
    quota = admin.get_quota(studio.id).ports
    admin.put(f"/quotas/{studio.id}", json={"quota": {"port": 0, "force": True}}).raise_for_status()
    try:
        neutron.delete_port(old := neutron.find_port("shares"))
        await_finding(cloud, "has no reserved address")
    finally:
        admin.update_quota(studio.id, ports=quota)
    assert eventually(lambda: neutron.find_port("shares"), "a new port").fixed_ips == old.fixed_ips
    studio.ssh("left", "echo still >/data/port")
    assert (studio.ssh("right", "cat /data/port"), sorted(pair(cloud, "nfs-"))) == ("still", before)


def test_a_full_share_is_one_finding_until_it_grows(cloud, studio, data):
    write = "dd if=/dev/zero of=/data/more bs=1M count=20 conv=fsync 2>&1; :"
    studio.ssh("left", "truncate -s 1020M /data/large")
    assert len(await_finding(cloud, "share 'data'")) == 1
    assert "quota exceeded" in studio.ssh("left", write)
    studio.bob("share", "grow", "data", "2GB")
    assert "quota exceeded" not in studio.ssh("left", write)
    await_no_finding(cloud, "share 'data'")


@pytest.mark.parametrize("program", ["ganesha", "haproxy"])
@pytest.mark.parametrize("signal", ["KILL", "STOP"])
def test_its_gateway_heals(cloud, studio, data, program, signal):
    (host, namespace), _ = pair(cloud, "nfs-")
    cloud.lab.on(host, f"systemctl kill --kill-who=main -s {signal} bob-{namespace}-{program}")
    studio.ssh("left", f"echo {program} >/data/{signal}")
    assert studio.ssh("right", f"cat /data/{signal}") == program


@pytest.mark.parametrize("daemon", DAEMONS)
def test_two_guests_write_and_lock_through_a_power_loss(cloud, studio, data, daemon):
    attempt = f"flock -n -E 9 /data/{daemon}.lock true; echo $?"
    studio.ssh("left", f"flock -o /data/{daemon}.lock sleep 9999 </dev/null >/dev/null 2>&1 &")
    eventually(lambda: studio.ssh("right", attempt) == "9", "the lock")
    print("longest pauses, and what else was lost:", share_failover(cloud, studio, daemon))
    assert studio.ssh("right", attempt) == "9"
    studio.ssh("left", "killall flock")
    eventually(lambda: studio.ssh("right", attempt) == "0", "the unlock")
    for writer, reader in (("left", "right"), ("right", "left")):
        assert studio.ssh(writer, "md5sum </copy") == studio.ssh(reader, f"md5sum </data/{writer}")
