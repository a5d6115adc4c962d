"""What people are told of the storage."""

from __future__ import annotations

from typing import Any

import pytest

from bob.storage.judging import judge
from bob.storage.record import Storage
from bob.storage.report import DiskFacts, Report
from bob.storage.sensing import outdated
from healthcheck.cluster.services import parse_report

NOW = 1000.0
GB = 10**9
HOSTS = ("n1", "n2", "n3")


def disk(number: int, host: str, *, up: bool = True, used: float = 0.1) -> DiskFacts:
    return DiskFacts(id=number, node=host, up=up, taken=True, size=GB, used=int(used * GB))


def report(**changes: Any) -> Report:
    fields = {
        "at": NOW,
        "health": "HEALTH_OK",
        "mons": HOSTS,
        "quorum": HOSTS,
        "managers": ("n1", "n2"),
        "disks": tuple(disk(number, host) for number, host in enumerate(HOSTS)),
        "states": {"active+clean": 73},
        "copies": 300,
        "pools": {"vms": 10 * GB, "images": GB},
    }
    return Report.model_validate(fields | changes)


OTHERS = (disk(1, "n2"), disk(2, "n3"))
ONE_OFF = report(
    health="HEALTH_WARN",
    checks={"OSD_DOWN": "1 osds down", "MON_DOWN": "1/3 mons down"},
    quorum=("n1", "n2"),
    disks=(disk(0, "n1"), disk(1, "n2"), disk(2, "n3", up=False)),
    states={"active+undersized+degraded": 73},
    missing_copies=100,
    needed=("n1", "n2"),
)


def test_a_storage_in_order() -> None:
    found = judge(report(), Storage(), NOW)
    assert found.healthy
    assert (found.fails, found.repairs) == ("any one host may fail", "")


def test_a_lost_host_is_told_once() -> None:
    found = judge(ONE_OFF, Storage(), NOW)
    assert [each.what for each in found.troubles] == ["n3: no OSD up"]
    assert found.fails == "without n1 or n2, some data would be unavailable"
    assert found.repairs.startswith("33.3% of all replicas are missing; waiting for their host")


def test_who_may_fail_is_named() -> None:
    disks = (*ONE_OFF.disks, disk(3, "n4"))
    found = judge(ONE_OFF.model_copy(update={"disks": disks}), Storage(), NOW)
    assert found.fails.endswith("; n4 may fail")


def test_repairs_tell_how_long() -> None:
    changes = {"states": {"active+recovering": 3}, "speed": 100 * 10**6}
    found = judge(ONE_OFF.model_copy(update=changes), Storage(), NOW)
    assert found.repairs.endswith("recovering, about 110 s left")


@pytest.mark.parametrize(
    ("changes", "what", "cure"),
    [
        ({"silent": "timed out"}, "the monitors have no quorum", "Bring back"),
        ({"at": NOW - 1000}, "the report is 1000 s old", "bob status"),
        (
            {"states": {"down": 3, "active+clean": 70}},
            "3 of 73 placement groups are inactive",
            "hosts that are down",
        ),
        (
            {"disks": (disk(0, "n1", used=0.87), *OTHERS)},
            "a disk of n1 is 87% full",
            "in the pool vms",
        ),
        ({"disks": (disk(0, "n1", used=0.96), *OTHERS)}, "writes are blocked", "make-room"),
        (
            {"disks": (disk(0, "n1", used=0.96), *OTHERS), "reserve_open": True},
            "96% full; the full ratio is raised",
            "delete unused data now",
        ),
        (
            {"disks": (disk(0, "n1", used=0.97), *OTHERS), "reserve_open": True},
            "writes are blocked",
            "Add disks",
        ),
        (
            {"disks": (disk(0, "n1"), disk(3, "n1", up=False), *OTHERS)},
            "n1: only 1 of 2 OSDs",
            "bob disk ls",
        ),
        ({"disks": OTHERS}, "only 2 hosts have disks", "bob add-node"),
        ({"managers": ()}, "no manager", "bob deploy ceph"),
        ({"quorum": ("n1", "n2")}, "the monitor on n3 is out of quorum", ""),
        ({"checks": {"SLOW_OPS": "3 slow ops"}}, "3 slow ops (SLOW_OPS)", "explain"),
    ],
)
def test_each_trouble_has_a_sentence_and_a_way_out(
    changes: dict[str, Any], what: str, cure: str
) -> None:
    (found,) = judge(report(**changes), Storage(mons=dict.fromkeys(HOSTS, "")), NOW).troubles
    assert what in found.what
    assert cure in found.cure


def test_the_healthcheck_tells_the_same() -> None:
    troubles = judge(ONE_OFF, Storage(), NOW).troubles
    found = parse_report(ONE_OFF.model_copy(update={"troubles": troubles}).model_dump(mode="json"))
    assert (found.status, [one.host for one in found.complaints]) == ("HEALTH_WARN", ["n3"])
    assert parse_report(report(silent="no answer").model_dump(mode="json")).status == "HEALTH_ERR"


def test_hosts_whose_ceph_the_monitors_no_longer_admit():
    daemons = [
        {"id": 0, "ceph_version_short": "18.2.7"},
        {"id": 1, "ceph_version_short": "16.2.15"},
        {"id": 2},  # it has never started
    ]
    hosts = {"n1": [0], "n2": [1], "n3": [2]}
    assert outdated({"min_mon_release": 18}, daemons, hosts) == {"n2"}
    assert outdated({"min_mon_release": 16}, daemons, hosts) == set()
