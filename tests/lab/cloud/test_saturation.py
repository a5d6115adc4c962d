"""Saturated CPUs make everything slow, and that is no reason to restart or fence a VM."""

import os
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

from bob.daemon import vm_pauses
from bob.keys import HA_CRASHES, HA_HISTORY, HA_RECOVERIES
from tests.lab.clouds import BUILD_SECONDS, new_key
from tests.lab.end_state import consul
from tests.lab.everyday import inside, removing_new_vms, tiny
from tests.lab.harness import LONG

pytestmark = [
    pytest.mark.computeha, pytest.mark.alone, pytest.mark.full,
    pytest.mark.timeout(3 * BUILD_SECONDS),
]  # fmt: skip
SECONDS = 20 * 60
LOOPS = 2 * (os.cpu_count() or 1)  # on each host, with the priority of its daemons
BURN = (
    f"for loop in $(seq {LOOPS}); do systemd-run -q --collect --unit burn-$loop "
    f"-p RuntimeMaxSec={2 * SECONDS} sh -c 'while :; do :; done'; done"
)
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"
FEEDS = "until systemctl is-active -q wd_keepalive; do sleep 1; done"
QEMUS = "grep -H . /run/libvirt/qemu/instance-*.pid"


@contextmanager
def saturated(cloud, hosts):
    try:
        for host in hosts:
            cloud.lab.on(host, BURN)
        yield
    finally:
        for host in hosts:
            cloud.lab.on(host, "systemctl stop 'burn-*'")


def idle_seconds():
    return int(Path("/proc/stat").read_text().split()[4]) / os.sysconf("SC_CLK_TCK")


def observe(cloud, hosts):
    """What any restart, reset, drain or fencing would change."""
    mgmt = consul(cloud.lab)
    return {
        "processes": {host: cloud.lab.on(host, QEMUS) for host in hosts},
        "pauses": vm_pauses.read_all(mgmt),
        "incidents": [
            entry.key
            for prefix in (HA_HISTORY, HA_CRASHES, HA_RECOVERIES)
            for entry in mgmt.kv.list(prefix)
        ],
    }


def test_twenty_minutes_of_saturated_cpus_restart_and_fence_nothing(cloud, tmp_path):
    hosts, key = [each.name for each in cloud.lab.sandbox.nodes], new_key(tmp_path)
    cloud.lab.sound(deadline=2 * LONG)
    with removing_new_vms(cloud):
        tiny(cloud, key, "--count", str(len(hosts)), "--apart", "saturated")
        watched = cloud.launch(key)["name"]
        boot = inside(cloud, watched, f"{FEEDS}; {BOOT_ID}")
        before = observe(cloud, hosts)
        with saturated(cloud, hosts):
            idle = idle_seconds()
            time.sleep(SECONDS)
            idle = idle_seconds() - idle
            print(f"load {os.getloadavg()[2]:.0f}, idle for {idle:.1f} s")
        assert idle < 0.01 * SECONDS
        cloud.lab.sound(deadline=2 * LONG)
        assert observe(cloud, hosts) == before
        assert inside(cloud, watched, BOOT_ID) == boot
