"""Whether VMs fit after a host has failed, and what the audit of the cloud tells."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from bob.cloud import room
from bob.cloud.audit import Facts, judge
from bob.cloud.defaults import Size
from bob.cloud.room import Room
from bob.errors import Permanent
from bob.keys import STORAGE_REPORT_KEY
from bob.services.nova import Server
from bob.storage.gate import check_storage
from bob.storage.report import DiskFacts, Report
from sidecars.compute import capacity
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock

HOSTS = {name: {"VCPU": 16, "MEMORY_MB": 10, "DISK_GB": 100} for name in ("n1", "n2", "n3")}


def servers(disk=1, **memory):
    placed = [(host, size) for host, sizes in memory.items() for size in sizes]
    return [Server(f"{n:036}", "vm", host, 1, size, disk) for n, (host, size) in enumerate(placed)]


@pytest.mark.parametrize(
    ("vms", "stranded"),
    [
        (servers(n1=[4, 4], n2=[4], n3=[4]), []),
        (servers(n1=[8], n2=[4], n3=[4]), ["n1"]),  # 12 are free, but not in one piece
        (servers(n1=[9], n2=[9], n3=[9]), ["n1", "n2", "n3"]),
    ],
)
def test_hosts_whose_vms_would_not_fit_elsewhere(vms, stranded):
    found = judge(Facts(vms, HOSTS))
    assert found["stranded"] == stranded
    assert [each["subject"] for each in found["findings"]] == ["failover"] * bool(stranded)


def test_one_host_promises_no_failover_but_is_warned_of_overcommit():
    found = judge(Facts(servers(disk=60, n1=[8, 8]), {"n1": HOSTS["n1"]}, on_ceph=True))
    assert [each["subject"] for each in found["findings"]] == ["memory", "disk"]


def test_a_host_with_vms_from_before_ceph_is_no_failover_target():
    hosts = HOSTS | {"n1": HOSTS["n1"] | {"DISK_GB": 0}}
    found = judge(Facts(servers(n1=[1], n2=[6], n3=[6]), hosts))
    assert found["stranded"] == ["n2", "n3"]
    assert [each["subject"] for each in found["findings"]] == ["failover", "local disks"]


def test_what_nova_does_not_know_is_listed_with_the_way_to_remove_it():
    running = {"n1": {"0" * 12, "abcdefabcdef", "?", ""}}
    vm, disk = judge(Facts(servers(n1=[1]), HOSTS, running, ["x_disk"]))["findings"]
    assert "virsh destroy" in vm["cure"] and vm["what"].endswith("abcdefabcdef")
    assert "rbd rm vms/x_disk" in disk["cure"]


def rooms(*free):
    large = Size(16, 99, 99)
    return [Room(f"n{n}", large, Size(8, left, 70), disk_used=30) for n, left in enumerate(free)]


def test_launch_warns_before_a_host_could_no_longer_fail():
    there = [("n0", Size(1, 6, 1))]
    assert not room.failover_warning([Size(1, 2, 1)], rooms(4, 10), there)
    assert "if n0 or n1 fails" in room.failover_warning([Size(1, 6, 1)], rooms(4, 10), there)


def test_hosts_share_the_space_of_ceph():
    room.refuse_shared_disk(10, rooms(1, 1, 1))
    with pytest.raises(Permanent, match="10 GiB left"):
        room.refuse_shared_disk(11, rooms(1, 1, 1))


@pytest.mark.parametrize(("used", "reserve", "refused"), [(94, 0, 0), (95, 0, 1), (95, 1, 0)])
def test_a_full_storage_is_told_of_at_once(used, reserve, refused):
    consul = FakeConsul(ConsulState(SimClock()))
    disk = DiskFacts(id=0, node="n1", up=True, taken=True, size=100, used=used)
    report = Report(at=0, disks=[disk], reserve_open=reserve)
    consul.kv.put(STORAGE_REPORT_KEY, report.model_dump_json())
    context = SimpleNamespace(consul=lambda: consul)
    if refused:
        with pytest.raises(Permanent, match="Ceph is full") as raised:
            check_storage(context)
        assert "bob storage make-room" in raised.value.cure
    else:
        assert check_storage(context) is False


def test_a_host_reserves_the_memory_of_its_osds(tmp_path):
    (tmp_path / "ceph.conf").write_text(f"[osd]\nbluestore_cache_size = {3 << 30}\n")
    for number in range(2):
        (tmp_path / f"ceph-osd@{number}.service").touch()
    osds = capacity.osd_memory(tmp_path / "ceph.conf", tmp_path)
    text = capacity.settings({"reserved_memory": 1000, "disk_ratio": 1.5}, osds, on_ceph=True)
    assert "reserved_host_memory_mb = 9192\ndisk_allocation_ratio = 0.5000\n" in text
