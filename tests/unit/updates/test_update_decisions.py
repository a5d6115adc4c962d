"""What needs a reboot, which VMs can move, and when."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bob.cloud.failover import Load
from bob.operations.duty import Submit
from bob.state.routines import HOUR, WEEK
from bob.updates import health, packages, placement
from bob.updates.duties.updates import DUTY
from bob.updates.packages import Pending
from bob.updates.placement import Layout, Vm
from bob.updates.settings import Settings
from tests.fakes import thousand_nodes

SIMULATION = """\
Inst base-files [12.4+deb12u5] (12.4+deb12u6 Debian:12.6/stable [amd64])
Conf base-files (12.4+deb12u6 Debian:12.6/stable [amd64])
Inst libc6:i386 [2.36-9] (2.36-9+deb12u7 Debian:12.6/stable [i386]) []
Inst linux-image-6.1.0-22-amd64 (6.1.94-1 Debian:12.6/stable [amd64])
"""
HOSTS = dict.fromkeys("abc", Load(16, 64))


def layout(**sizes):
    vms = [Vm(f"{h}{n}", f"{h}{n}", h, Load(s, 1)) for h in sizes for n, s in enumerate(sizes[h])]
    return Layout(HOSTS, vms)


def test_apts_plan():
    found = Pending(packages=packages.upgrades(SIMULATION))
    assert (len(found.packages), found.disruption) == (3, "libc6, linux-image-6.1.0-22-amd64")
    assert Pending(packages={"tzdata": "1", "libc6-dev": "1"}).disruption == ""


@pytest.mark.parametrize("name", ["nfs-ganesha-ceph", "libntirpc4.3", "wireguard-go", "open-iscsi"])
def test_the_daemons_of_optional_services_restart_after_their_update(name):
    assert Pending(packages={"tzdata": "1", name: "1"}).disruption == name
    assert not packages.changes_release(SIMULATION)
    assert packages.changes_release(SIMULATION.replace("(12.4", "(13.8"))


@pytest.mark.parametrize(
    ("running", "other", "newer"),
    [
        ("6.1.0-9-amd64", "6.1.0-22-amd64", True),
        ("6.1.0-22-amd64", "6.1.0-9-amd64", False),
        ("6.1.0-9-amd64", "6.1.0-22-cloud-amd64", False),
        ("6.12.43+deb13-amd64", "6.12.74+deb13+1-amd64", True),
        ("6.12.90+deb13-amd64", "6.12.90+deb13.1-amd64", True),
        ("6.12.90+deb13.1-amd64", "6.12.90+deb13-amd64", False),
        ("6.12.9+bpo-amd64", "6.12.32+deb12-amd64", True),
    ],
)
def test_kernels(running, other, newer):
    assert packages.newer_kernel(running, [other]) == (other if newer else "")


def test_the_running_kernel_its_predecessor_and_newer_ones_stay():
    installed = [f"6.1.0-{each}-amd64" for each in (10, 9, 8, 11, 12)] + ["6.1.0-1-rt-amd64"]

    assert packages.old_kernels("6.1.0-11-amd64", installed) == ["6.1.0-8-amd64", "6.1.0-9-amd64"]
    assert packages.old_kernels("6.1.0-8-amd64", installed) == []


def test_vms_that_cannot_leave_are_named():
    vms = [Vm(host, f"db-{host}", host, Load(9, 1), apart="db") for host in HOSTS]
    vms += [Vm("1", "gpu", "a", Load(1, 1), obstacle="PCI"), Vm("2", "web", "a", Load(1, 1))]
    vms += [Vm("3", "off", "a", Load(1, 1), running=False, obstacle="stopped")]
    assert placement.stuck(Layout(HOSTS, vms), "a") == [
        "db-a (no other host can take it)",
        "gpu (PCI)",
    ]


def test_an_empty_host_gets_its_share():
    moves = placement.balance(layout(a=[2] * 6, b=[2] * 6))
    assert [each.destination for each in moves] == ["c"] * 4


def test_room_for_a_large_vm_comes_before_evenness():
    found = layout(a=[12], b=[2] * 4, c=[2] * 4)
    assert found.stranded() == ["a"]
    assert (len(placement.balance(found)), found.stranded()) == (2, [])


@given(
    st.lists(
        st.tuples(st.sampled_from("abc"), st.integers(1, 8), st.booleans(), st.booleans()),
        max_size=12,
    )
)
def test_every_planned_move_is_allowed_and_costs_no_failover(specs):
    vms = {
        str(n): Vm(str(n), "", host, Load(size, 1), pinned=pinned, apart="group" * apart)
        for n, (host, size, pinned, apart) in enumerate(specs)
    }
    replay = Layout(HOSTS, vms.values())
    before = len(replay.stranded())
    for move in placement.balance(Layout(HOSTS, vms.values())):
        vm = vms.pop(move.id)
        assert replay.accepts(move.destination, vm) and not vm.pinned
        replay.move(vm, move.source, move.destination)
    assert len(replay.stranded()) <= before


@pytest.mark.parametrize(
    ("state", "healthy"),
    [("active+clean+scrubbing", True), ("active+remapped+backfilling", True),
     ("active+recovering+degraded", False), ("peering", False)],
)  # fmt: skip
def test_ceph_needs_all_its_replicas(state, healthy):
    groups = {"pgs_by_state": [{"state_name": state, "count": 1}]}
    assert any(health.of_ceph({"health": {"checks": {}}, "pgmap": groups})) != healthy


def test_a_window_opens_once_a_week():
    known = Settings(window=HOUR, attempted=WEEK + HOUR)
    times = WEEK + 2 * HOUR, 2 * WEEK, 2 * WEEK + 2 * HOUR, 2 * WEEK + 5 * HOUR
    assert list(map(known.open_until, times)) == [None, None, 2 * WEEK + 5 * HOUR, None]


@pytest.mark.parametrize("on", [True, False])
def test_balancing_waits_for_five_calm_minutes(on, monkeypatch):
    routines, memory = {"updates": {"balance": on, "unbalanced": True}}, {}
    view = replace(thousand_nodes.view(), routines=routines, services={"compute": {}})
    requested = []
    for now, faults in ((0, []), (200, ["n2 is down"]), (400, []), (500, [])):
        monkeypatch.setattr(health, "of_cluster", lambda _, faults=faults: faults)
        requested += [now for each in DUTY.decide(view, now, memory) if isinstance(each, Submit)]
    assert requested == [500] * on
