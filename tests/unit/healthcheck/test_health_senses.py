"""What is read from texts of the kernel and of programs, and what is counted over time."""

from __future__ import annotations

import struct
from pathlib import Path
from typing import Any

import pytest

from bob.daemon.nics import Link, link_of, messages
from healthcheck.cluster.facts import Ceph, Complaint
from healthcheck.cluster.services import parse_ceph
from healthcheck.node import host, switches
from healthcheck.node.disks import smart
from healthcheck.node.facts import Disk, Leg, Mount, Nic, Unit
from healthcheck.node.host import clock, memory, parse_units, uptime
from healthcheck.node.links import nic_at
from healthcheck.node.mounts import mounts
from healthcheck.node.sense import Recent
from healthcheck.node.switches import speaker

INFO = """\
22 1 8:1 / / rw,relatime - ext4 /dev/sda1 rw,errors=remount-ro
23 22 0:20 / /proc rw - proc proc rw
24 22 0:21 / /run rw - tmpfs tmpfs rw
25 22 8:2 / /var/lib/bob\\040data rw - xfs /dev/sdb ro,attr2
26 22 8:1 /var/x /mnt/bind ro - ext4 /dev/sda1 rw
27 22 0:40 / /nfs rw - nfs4 server:/x rw
28 22 0:41 / /docker/overlay2/x/merged rw - overlay overlay rw
29 22 0:42 / /fuse rw - fuse.glusterfs g rw
30 22 0:43 / /sys/fs/fuse/connections rw - fusectl fusectl rw
31 22 8:5 / /iso rw - ext4 /dev/sde ro
broken line
"""
TABLE = "# /dev/x /var/lib/bob\\040data xfs ro 0 0\n/dev/sde /iso ext4 defaults,ro 0 0\nshort\n"


def test_what_holds_data_is_watched_each_once() -> None:
    assert mounts(INFO, TABLE) == (
        Mount("/", "ext4"),
        Mount("/fuse", "fuse.glusterfs"),
        Mount("/iso", "ext4", readonly=True, wants_readonly=True),
        Mount("/nfs", "nfs4"),
        Mount("/var/lib/bob data", "xfs", readonly=True),
    )


def test_a_root_of_any_kind_is_watched() -> None:
    assert mounts("1 0 0:5 / / rw - overlay overlay rw\n", "") == (Mount("/", "overlay"),)


@pytest.mark.parametrize(
    ("code", "document", "disk"),
    [
        (0, {"smart_status": {"passed": True}}, Disk("sda", True)),
        (8, {"smart_status": {"passed": False}}, Disk("sda", False)),
        (8, {}, Disk("sda", False)),
        (16, {"smart_status": {"passed": True}},
         Disk("sda", True, "a SMART attribute is below its threshold")),
        (2, {}, Disk("sda", None)),  # it could not be opened: nothing is said of it
        (0, {"smart_status": {"passed": True},
             "nvme_smart_health_information_log": {"critical_warning": 4, "percentage_used": 120}},
         Disk("sda", True, "critical warning 0x04, has reached its rated endurance")),
    ],
)  # fmt: skip
def test_what_a_disk_says_of_itself(code: int, document: dict[str, Any], disk: Disk) -> None:
    assert smart("sda", code, document) == disk


def test_units_are_read_by_paragraph() -> None:
    text = (
        "Id=nomad.service\nActiveState=active\nNRestarts=2\nResult=success\n\n"
        "ActiveState=failed\nId=consul-mgmt.service\nNRestarts=\nResult=exit-code\n\nnonsense\n"
    )
    assert parse_units(text) == (
        Unit("nomad", "active", 2, "success"),
        Unit("consul-mgmt", "failed", 0, "exit-code"),
    )


def test_the_kernel_of_this_machine_tells_memory_clock_and_uptime() -> None:
    found = memory()
    assert 0 < found.available <= found.total
    assert clock().error >= 0
    assert uptime() > 0


@pytest.mark.parametrize(
    ("readings", "now", "risen"),
    [
        ([(0, 5)], 0, 0),
        ([(0, 5), (10, 7)], 10, 2),
        ([(0, 5), (10, 7), (100, 7), (500, 9)], 500, 4),
        ([(0, 5), (10, 7)], 700, 0),  # older than the window
        ([(0, 5), (10, 7), (605, 8)], 605, 3),  # 7 came within it
        ([(0, 5), (10, 1)], 10, 1),  # a counter that began anew
    ],
)
def test_only_events_of_the_last_ten_minutes_count(
    readings: list[tuple[float, int]], now: float, risen: int
) -> None:
    recent = Recent()
    for moment, value in readings:
        recent.note(moment, {("link", "mgmt"): value})
    assert recent.risen(now) == {("link", "mgmt"): risen}


def test_a_bond_is_told_with_what_carries_it() -> None:
    links = [
        Link(2, "eth0", on=True, carrier=False, changes=1, bond=0),
        Link(3, "bond0", on=True, carrier=True, changes=1, bond=0),
        Link(4, "eth1", on=True, carrier=True, changes=1, bond=3),
        Link(5, "eth2", on=True, carrier=False, changes=1, bond=3),
    ]
    assert nic_at(2, links) == Nic("eth0", on=True, carrier=False, changes=1)
    assert nic_at(3, links) == Nic("bond0", True, True, 1, (Leg("eth1", True), Leg("eth2", False)))
    assert nic_at(0, links) is None


@pytest.mark.parametrize(("master", "bond"), [(b"bond", 3), (b"bridge", 0)])
def test_only_a_bond_is_carried_by_its_ports(master: bytes, bond: int) -> None:
    def attribute(kind: int, value: bytes) -> bytes:
        return struct.pack("=HH", 4 + len(value), kind) + value + bytes(-len(value) % 4)

    info = attribute(1, b"veth\0") + attribute(4, master + b"\0")
    body = struct.pack("=BxHiII", 0, 1, 7, 0x10001, 0) + attribute(3, b"eth1\0")
    body += attribute(10, struct.pack("=I", 3)) + attribute(35, struct.pack("=I", 5))
    body += attribute(0x8000 | 18, info)
    assert link_of(body) == Link(7, "eth1", on=True, carrier=True, changes=5, bond=bond)


def test_messages_of_the_kernel_are_parted_and_a_damaged_one_ends_them() -> None:
    def message(kind: int, body: bytes) -> bytes:
        return struct.pack("=IHHII", 16 + len(body), kind, 0, 0, 0) + body

    assert list(messages(message(16, b"abc") + b"\0" + message(17, b"d"))) == [
        (16, b"abc"),
        (17, b"d"),
    ]
    assert list(messages(b"short")) == []
    assert len(list(messages(bytes(64)))) == 4  # never without end


@pytest.mark.parametrize(
    ("document", "found"),
    [
        ({"status": "HEALTH_OK", "checks": {}}, Ceph("HEALTH_OK")),
        ({"status": "HEALTH_WARN",
          "checks": {"OSD_DOWN": {"severity": "HEALTH_WARN",
                                  "summary": {"message": "1 osds down", "count": 1}}}},
         Ceph("HEALTH_WARN",
              (Complaint("1 osds down", "ceph health detail OSD_DOWN", code="OSD_DOWN"),))),
        ({}, Ceph("")),
    ],
)  # fmt: skip
def test_what_ceph_says_of_itself(document: dict[str, Any], found: Ceph) -> None:
    assert parse_ceph(document) == found


def lldp(*parts: tuple[int, bytes]) -> bytes:
    """A message as switches send it."""
    return b"".join((kind << 9 | len(text)).to_bytes(2, "big") + text for kind, text in parts)


@pytest.mark.parametrize(
    ("message", "name"),
    [
        (lldp((1, b"\x04\x02\x0a"), (2, b"\x05ge-1"), (3, b"\0x"), (5, b"sw1\n"), (0, b"")), "sw1"),
        (lldp((1, b"\x04\x02\x0a"), (0, b"")), "020a"),
        (lldp((5, b"cut short"))[:6], "cut"),
        (b"\xff", ""),
        (b"", ""),
    ],
)
def test_a_switch_tells_its_name(message: bytes, name: str) -> None:
    assert speaker(message) == name


def test_the_cable_below_a_vlan_on_a_bond_is_found(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for upper, lower in (("bond0.7", "bond0"), ("bond0", "eth0"), ("bond0", "eth1")):
        (tmp_path / upper / f"lower_{lower}").mkdir(parents=True)
    monkeypatch.setattr(switches, "NICS", tmp_path)
    assert set(switches.carriers("bond0.7")) == {"eth0", "eth1"}


@pytest.mark.parametrize(
    ("content", "lost"),
    [('{"python": "3.11"}', "3.11"), ('{"python": "3.13"}', ""), ("{}", ""), ("", "")],
)
def test_a_python_that_is_gone_is_noticed(
    content: str, lost: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "bundle.json").write_text(content)
    (tmp_path / "python3.13").touch()
    monkeypatch.setattr(host, "ORIGIN", tmp_path / "bundle.json")
    monkeypatch.setattr(host, "PYTHONS", tmp_path)
    assert host.lost_python() == lost
