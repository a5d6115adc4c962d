"""Which disks become OSDs, under which names."""

from __future__ import annotations

from dataclasses import replace

import pytest

from bob.storage.disks import GB, Disk, choose, stable_name, successor
from bob.storage.listing import rows_of
from bob.storage.planning import osd_on, plan
from bob.storage.record import Osd, Storage

BY_ID = "/dev/disk/by-id/"
SDA = Disk("/dev/sda", f"{BY_ID}ata-A", 500 * GB, "data", identity="A")
SDB = Disk("/dev/sdb", f"{BY_ID}ata-B", 500 * GB, "empty", identity="B")
SDC = Disk("/dev/sdc", f"{BY_ID}ata-C", 4000 * GB, "empty", identity="C")
SMALL = Disk("/dev/sdd", "/dev/sdd", 2 * GB, "empty")
USB = Disk("/dev/sde", "/dev/sde", 500 * GB, "removable")
ALL = (SDA, SDB, SDC, SMALL, USB)


@pytest.mark.parametrize(
    ("wanted", "own", "wipe", "names"),
    [
        ((), (), (), []),
        (("empty",), (), (), ["sdb", "sdc"]),
        (("empty>=1TB",), (), (), ["sdc"]),
        (("empty<=0.5TB",), (), (), ["sdb"]),
        (("/dev/sdb",), (), (), ["sdb"]),
        ((SDB.alias, "/dev/sdb"), (), (), ["sdb"]),
        (("/dev/sdd", "/dev/sde"), (), (), ["sdd", "sde"]),  # whoever names it wants it
        (("empty",), (SDB,), (), ["sdc"]),
        ((), (), ("sda",), ["sda"]),
        (("/dev/sda",), (), ("sda",), ["sda"]),
        (("/dev/sda",), (SDA,), ("sda",), []),
    ],
)
def test_disks_are_chosen(wanted, own, wipe, names):
    choice = choose(wanted, ALL, {disk.name: osd_on("n1", disk) for disk in own}, wipe)
    assert [disk.name for disk in choice.disks] == names
    assert not choice.refused


def test_a_disk_with_data_or_a_missing_one_is_refused():
    choice = choose(["/dev/sda", "/dev/sdb", "/dev/sdz"], ALL, {})
    assert [disk.name for disk in choice.disks] == ["sdb"]
    assert choice.refused == ("sda is not empty (data)", "/dev/sdz does not exist")


def test_two_files_of_one_size_are_two_files_and_each_is_taken_once():
    first, second = choose(["file:20GB"] * 2, [], {}).disks
    assert (first.size, second.alias) == (20 * GB, "file:20GB#2")
    assert [*choose(["file:20GB"] * 2, [], {"key": osd_on("n1", first)}).disks] == [second]


@pytest.mark.parametrize(
    ("links", "best"),
    [
        (["ata-MAKER_1", "wwn-0x5000"], "wwn-0x5000"),
        (["nvme-M_S", "nvme-M_S_2", "nvme-eui.0025"], "nvme-eui.0025"),
        (["nvme-M_20240917", "nvme-M_20240917_2"], "nvme-M_20240917_2"),
        (["lvm-pv-uuid-abc", "scsi-35000"], "scsi-35000"),
        (["dm-name-mpatha", "dm-uuid-mpath-35000", "wwn-0x5000"], "dm-uuid-mpath-35000"),
        (["lvm-pv-uuid-abc"], None),
    ],
)
def test_the_stable_name(links, best):
    found = stable_name("/dev/sdb", [BY_ID + link for link in links])
    assert found == (BY_ID + best if best else "/dev/sdb")


def test_a_released_record_gets_stable_names_and_its_old_entry_takes_no_other_disk():
    """The OSD was /dev/sdb, and is /dev/sda since a reboot."""
    old = {"node": "n1", "disk": "/dev/sdb", "size": 500 * GB, "id": 3, "wipe": True}
    known = Storage.model_validate({"founded": True, "osds": {"key": old}})
    found = {"n1": [replace(SDA, osd="key"), SDB]}
    for _ in range(2):
        osds, refused = plan(known, found, {"n1": ["/dev/sdb"]}, {})
        assert [(o.id, o.disk, o.identity) for o in osds.values()] == [(3, SDA.alias, "A")]
        assert refused == {"n1": ()}
        known = Storage(osds=osds)


def test_a_shared_lun_is_taken_only_by_name_and_by_one_host():
    lun = replace(SDB, identity="naa.600140512345678901")
    found = {"n1": [lun], "n2": [lun]}
    assert plan(Storage(), found, dict.fromkeys(found, ("empty",)), {})[0] == {}
    osds, refused = plan(Storage(), found, dict.fromkeys(found, ("/dev/sdb",)), {"n2": ["sdb"]})
    assert [osd.node for osd in osds.values()] == ["n1"]
    assert refused["n2"] == ("sdb is a shared disk that another host uses",)


def test_virtual_disks_with_the_same_serial_are_not_shared():
    found = {"n1": [SDB], "n2": [SDB]}
    assert len(plan(Storage(), found, dict.fromkeys(found, ("empty",)), {})[0]) == 2


@pytest.mark.parametrize(
    ("by", "wanted", "name"),
    [
        ("", [SDB.alias], "sdc"),  # not the old one, and no small one
        ("sdb", [], "sdb"),
        ("sdd", [], "sdd"),
        ("sda", [], None),
        ("", ["empty<=1TB"], None),
    ],
)
def test_the_successor_of_a_disk(by, wanted, name):
    found = successor(osd_on("n1", SDB), by, ALL, wanted)
    assert (found and found.name) == name


def test_a_file_is_succeeded_by_a_file():
    found = successor(Osd(node="n1", disk="file:20GB#2", size=0), "", [], [])
    assert (found.alias, found.size) == ("file:20GB#2", 20 * GB)


def test_the_listing_follows_labels():
    osds = {"here": osd_on("n1", SDB), "gone": osd_on("n1", SDC)}
    storage = Storage(osds=osds, retired={"old": osd_on("n1", SMALL)})
    found = [replace(SDA, osd="here"), replace(SMALL, osd="old")]
    rows = [(row["name"], row["state"]) for row in rows_of("n1", found, storage, {})]
    assert rows == [("sda", "storage"), ("ata-C", "missing"), ("sdd", "retired")]
