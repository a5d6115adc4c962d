"""Hosts and VMs that answer on every network, and do not work."""

import time
from contextlib import contextmanager

import pytest

from bob.daemon import vm_pauses
from tests.lab import ssh_guest
from tests.lab.clouds import BUILD_SECONDS, new_key
from tests.lab.end_state import consul
from tests.lab.everyday import (
    BLACK_HOLE,
    NO_BLACK_HOLE,
    forget_failures,
    inside,
    removing_new_vms,
    run,
    shown,
)
from tests.lab.harness import LONG, await_true

pytestmark = [
    pytest.mark.computeha, pytest.mark.alone, pytest.mark.full,
    pytest.mark.timeout(3 * BUILD_SECONDS),
]  # fmt: skip
VM, HOST = "patient", "n3"
BOOT_ID = "sync; cat /proc/sys/kernel/random/boot_id"


@pytest.fixture(scope="module")
def patient(cloud, tmp_path_factory):
    home = tmp_path_factory.mktemp("patient")
    ssh_guest.add(cloud, home)
    with removing_new_vms(cloud):
        cloud.bob("launch", VM, "--key", new_key(home), *ssh_guest.SIZE)
        yield


@pytest.fixture
def boot(cloud, patient):
    """The boot id of the VM, on a healthy HOST."""
    forget_failures(cloud, HOST)
    cloud.lab.sound(deadline=2 * LONG)
    await_stage(cloud, "in service")
    if shown(cloud, VM)["host"] != HOST:
        cloud.bob("vm", "move", VM, HOST)
    return inside(cloud, VM, BOOT_ID)


@contextmanager
def broken(cloud, damage, repair):
    cloud.lab.on(HOST, damage)
    try:
        yield time.monotonic()
    finally:
        cloud.lab.on(HOST, repair)


def await_finding(cloud, text, since):
    await_true(lambda: text in run(cloud, "doctor").stdout, what=text, deadline=LONG, interval=3)
    print(f"{text!r} after {time.monotonic() - since:.0f} s")


def await_stage(cloud, stage):
    def reached():
        return f"{HOST}: {stage}" in run(cloud, "ha", "explain", HOST).stdout

    await_true(reached, what=f"{HOST} is {stage}", deadline=2 * LONG, interval=3)


def await_move(cloud, since):
    await_true(
        lambda: shown(cloud, VM)["host"] != HOST, what="the move", deadline=2 * LONG, interval=5
    )
    print(f"the VM has left after {time.monotonic() - since:.0f} s")


def test_a_frozen_switch_is_restarted_and_the_vm_is_reachable_again(cloud, boot):
    cloud.lab.on(HOST, "systemctl kill --signal=STOP ovs-vswitchd")
    began = time.monotonic()
    await_finding(cloud, f"{HOST}: ovs-vswitchd", began)
    assert inside(cloud, VM, BOOT_ID) == boot
    print(f"the VM answers after {time.monotonic() - began:.0f} s")


def test_a_host_whose_storage_hangs_is_fenced_until_it_works(cloud, boot):
    with broken(cloud, BLACK_HOLE, NO_BLACK_HOLE) as began:
        await_finding(cloud, f"{HOST}: Ceph I/O: hangs", began)
        await_move(cloud, began)
        assert inside(cloud, VM, BOOT_ID) != boot
        await_stage(cloud, "fenced")
    await_stage(cloud, "in service")


def test_a_host_whose_neutron_agent_cannot_start_is_drained_without_a_restart(cloud, boot):
    drop_in = "/run/systemd/system/bob-vm-switch.service.d"
    reload = "systemctl daemon-reload; systemctl restart --no-block bob-vm-switch"
    damage = (
        f"mkdir -p {drop_in}; printf '[Service]\\nExecStartPre=/bin/false\\n' >{drop_in}/x.conf"
    )
    with broken(cloud, f"{damage}; {reload}", f"rm -r {drop_in}; {reload}") as began:
        await_finding(cloud, f"{HOST}: bob-vm-switch", began)
        await_move(cloud, began)
        assert inside(cloud, VM, BOOT_ID) == boot
    await_stage(cloud, "in service")


def test_bobs_own_image_is_reset_after_a_panic_and_reported(cloud, tmp_path):
    with removing_new_vms(cloud):
        vm = cloud.launch(new_key(tmp_path))
        name, panic = vm["name"], "sh -c 'echo c >/proc/sysrq-trigger'"
        before = inside(cloud, name, BOOT_ID)
        feeds = "until systemctl is-active -q wd_keepalive; do sleep 1; done"
        inside(cloud, name, f"{feeds}; sudo systemd-run -q --on-active=2 {panic}")
        await_finding(cloud, "its guest has hung or panicked", time.monotonic())
        assert inside(cloud, name, BOOT_ID) != before
        hosts = vm_pauses.read_all(consul(cloud.lab)).values()
        assert [it.reason for each in hosts for it in each.pauses if it.vm == vm["id"]] == [
            "watchdog"
        ]
