"""Where pools lie, and how full the disks get after a loss."""

from __future__ import annotations

import pytest

from bob.storage import report
from bob.storage.capacity import usable
from bob.storage.judging import judge
from bob.storage.placement import HOST, RACK, default_class
from bob.storage.pools import Device, hosts_by_class, layout
from bob.storage.record import Host, Storage
from bob.storage.report import DiskFacts, Report


@pytest.mark.parametrize(
    ("sizes", "fits"),
    [([10, 10, 10], 10), ([10, 10, 1], 1), ([9, 9, 9, 9], 12), ([100, 2, 2, 2], 3), ([5, 5], 0)],
)
def test_usable_space(sizes, fits):
    assert usable(sizes) == fits


def cluster(used, per_host=2, hosts=3, **more):
    disks = [
        DiskFacts(id=n, node=f"n{n % hosts}", up=True, taken=True, size=100, used=used, **more)
        for n in range(hosts * per_host)
    ]
    return Report(at=0.0, disks=disks, managers=("n1",))


def troubles(seen, storage=None):
    return [each.what for each in judge(seen, storage or Storage(), 0.0).troubles]


def test_three_hosts_of_two_disks_are_too_full_from_45_percent_on():
    assert troubles(cluster(44)) == []
    (what,) = troubles(cluster(46))
    assert what.endswith("failed, the others would be 92% full")
    assert troubles(cluster(46, hosts=6)) == []
    assert troubles(cluster(80, per_host=1)) == [], "nothing is copied, so nothing fills up"


def test_the_only_disk_of_a_zone_cannot_be_drained():
    by_host = cluster(10, per_host=1, hosts=4)
    disks = [d.model_copy(update={"zone": z}) for d, z in zip(by_host.disks, "abca", strict=True)]
    by_zone = by_host.model_copy(update={"disks": disks})
    assert report.fill_without(by_host, [1]) and report.fill_without(by_zone, [0])
    assert report.fill_without(by_zone, [1]) is None


def test_disks_that_hold_nothing_are_told_of():
    ssds, hdds = cluster(1, device_class="ssd"), cluster(1, device_class="hdd")
    seen = ssds.model_copy(update={"disks": ssds.disks + hdds.disks, "by_class": True})
    storage = Storage(classes={"vms": "ssd"}, hosts={"n1": Host(refused=("sdb is not empty",))})
    assert troubles(seen, storage) == ["n1: sdb is not empty", "no pool uses the hdd disks"]


def devices(kind, *zones, size=100):
    return [Device(f"{zone}{n}", zone, size, kind) for n, zone in enumerate(zones)]


def test_hdds_and_ssds_have_rules_of_their_own():
    both = devices("ssd", *"aaa") + devices("hdd", *"aaa")
    rules = {
        pool: layout(pool, default_class(pool, hosts_by_class(both)), both, "", 0).rule
        for pool in ("vms", "volumes")
    }
    assert rules == {"vms": "bob-host-ssd", "volumes": "bob-host-hdd"}


def test_a_class_on_too_few_hosts_is_given_up():
    mixed = devices("ssd", *"aa") + devices("hdd", *"b")
    assert layout("vms", "ssd", mixed, HOST, 0).rule == "bob-host"


def test_a_small_third_zone_does_not_cap_existing_pools():
    small = devices("ssd", *"aaabbb") + devices("ssd", "c", size=10)
    assert [layout("vms", "", small, now, 0).domain for now in (HOST, RACK, "")] == [
        HOST, RACK, RACK,
    ]  # fmt: skip
    even = devices("ssd", *"aabbcc")
    assert [layout("vms", "", even, HOST, stored).domain for stored in (10, 190)] == [RACK, HOST]
