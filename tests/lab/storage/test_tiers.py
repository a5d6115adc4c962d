"""Volumes on each kind of tier: moves, backups and restores."""

import pytest

from tests.lab import nas
from tests.lab.company import eventually
from tests.lab.end_state import consul
from tests.lab.everyday import run, shown
from tests.lab.storage.site import MARKS
from tests.lab.storage.volumes import read, tier, tiers, vm, write

pytestmark = MARKS
# No array's driver runs without its array, so Cinder's RBD driver stands in.
SECTION = """[mine]
volume_driver = cinder.volume.drivers.rbd.RBDDriver
rbd_pool = volumes
rbd_user = nova
rbd_ceph_conf = /etc/ceph/ceph.conf
san_password = very-secret
"""


@pytest.fixture(scope="module")
def export(cloud, tmp_path_factory):
    with (
        nas.serving(cloud.lab, tmp_path_factory.mktemp("nas")) as root,
        tier(cloud, "filer", "attach", nas.EXPORT),
        tier(cloud, "second", "tier add"),
    ):
        yield root


def said(cloud, *words):
    return " ".join(run(cloud, *words).stderr.split())


def test_a_disk_moves_through_all_tiers_and_is_restored_there(cloud, studio, export, target):
    with vm(studio, ""):
        write(studio, "first")
        cloud.bob("vm", "backup", "db")
        for name in ("second", "filer"):
            studio.bob("vm", "disk", "move", "db", "vdb", name)
            assert (tiers(studio), read(studio)) == ([(name, False)], ["first"])
        assert "1 volumes are on it" in said(cloud, "storage", "tier", "rm", "filer", "--yes")
        assert "no snapshots" in studio.bob("vm", "snapshot", "db", code=2)
        studio.bob("vm", "disk", "grow", "db", "vdb", "2")
        eventually(lambda: studio.ssh("db", "cat /sys/block/vdb/size") == str(2**22), "2 GiB")
        write(studio, "later")
        cloud.bob("vm", "restore", "db", "--yes")
        assert read(studio) == ["first"]
        studio.bob("vm", "disk", "move", "db", "vdb", "standard")
        assert read(studio) == ["first"]
        eventually(lambda: not [*export.glob("bob/volumes/*")], "an empty NAS")


def test_a_deleted_vm_comes_back_on_its_tiers_and_with_its_key(cloud, studio, export, target):
    with vm(studio, "--tier=second", "--tier=filer", "--tier=second --encrypted"):
        write(studio, "plain-text")
        search = "rbd export volumes-second/$each - | head -c 30M | grep -ac plain-text"
        found = cloud.lab.on("n1", f"for each in $(rbd ls volumes-second); do {search}; done; :")
        assert sorted(found.split()) == ["0", "1"]
        if cloud.lab.sandbox.equipment.debian == "trixie":  # see nas.SHARED
            before = shown(cloud, "db")["host"]
            cloud.bob("vm", "move", "db")
            assert shown(cloud, "db")["host"] != before
        cloud.bob("vm", "backup", "db")
        cloud.bob("vm", "rm", "db", "--yes")
        cloud.bob("vm", "restore", "db", "--yes")
        assert read(studio) == ["plain-text"] * 3
        assert tiers(studio) == [("second", False), ("filer", False), ("second", True)]


def test_an_erasure_coded_disk_is_restored_and_read_without_a_host(cloud, studio, target):
    if len(cloud.lab.sandbox.nodes) < 5:
        pytest.skip("erasure coding needs five hosts")
    with tier(cloud, "archive", "tier add", "--erasure"), vm(studio, "--tier=archive"):
        write(studio, "coded")
        cloud.bob("vm", "backup", "db")
        write(studio, "later")
        cloud.lab.on("n5", "systemctl disable --now ceph-osd@$(cat /var/lib/ceph/osd/*/whoami)")
        try:
            cloud.bob("vm", "restore", "db", "--yes")
            assert read(studio) == ["coded"]
        finally:
            cloud.lab.on("n5", "systemctl enable --now ceph-osd@$(cat /var/lib/ceph/osd/*/whoami)")
        info = cloud.lab.on("n1", "rbd info volumes-archive/$(rbd ls volumes-archive)")
        assert "data_pool: volumes-archive.data" in info


def test_a_run_holds_detached_volumes_and_names_what_it_lacks(cloud, export, target):
    made = (api := cloud.openstack()).create_volume(1, name="spare", volume_type="filer")
    with (export / f"bob/volumes/volume-{made.id}").open("r+b") as file:
        file.write(b"QFI\xfb only data")
    cloud.bob("backups", "run")
    api.delete_volume("spare")
    cloud.bob("backups", "restore", "spare")
    with (export / f"bob/volumes/volume-{api.get_volume('spare').id}").open("rb") as file:
        assert file.read(14) == b"QFI\xfb only data"
    api.delete_volume("spare")
    assert cloud.asked("backups", "ls")["not_backed_up"] == ["buckets", "shares"]


def test_bad_tiers_leave_nothing(cloud, export):
    before = [each["name"] for each in cloud.asked("storage", "tier", "ls")["tiers"]]
    for words, error in (
        ("tier add cold --erasure --disks=hdd", "needs 5 hosts"),
        ("tier add filer", "already exists"),
        ("attach wrong nas.test:/other", "access denied"),
        (f"attach twice {nas.EXPORT}", "belongs to another"),
    ):
        assert error in said(cloud, "storage", *words.split(), "--yes")
    assert [each["name"] for each in cloud.asked("storage", "tier", "ls")["tiers"]] == before
    eventually(lambda: "twice" not in cloud.lab.on("n1", "cat /proc/mounts"), "the unmount")


def test_an_array_has_one_driver_and_is_in_no_backup(cloud, studio, target, tmp_path):
    (file := tmp_path / "array.conf").write_text(SECTION)
    with tier(cloud, "san", "attach", f"--driver={file}"), vm(studio, "--tier=san"):
        write(studio, "on-the-array")
        assert "very-secret" not in cloud.bob("op", "ls", "-o", "json")
        assert "iqn." in cloud.lab.on("n1", "cat /etc/iscsi/initiatorname.iscsi")
        cloud.bob("vm", "backup", "db")
        assert "array-san/" in str(cloud.asked("backups", "ls")["backups"])
        before = consul(cloud.lab).kv.get("cinder/arrays").session
        cloud.bob("service", "restart", "cinder", "--yes")
        cloud.bob("vm", "move", "db")
        assert consul(cloud.lab).kv.get("cinder/arrays").session not in (before, None)
        assert read(studio) == ["on-the-array"]
