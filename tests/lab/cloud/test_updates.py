"""Updates, balancing and shutdown, with VMs."""

from __future__ import annotations

import time

import pytest
import yaml

from bob.keys import HA_PAUSE_KEY
from tests.lab import day_two
from tests.lab.clouds import BUILD_SECONDS
from tests.lab.end_state import consul
from tests.lab.everyday import MARKS, fencings, inside, removing_new_vms, tiny
from tests.lab.harness import LONG, power
from tests.lab.upgrade_cloud.probes import watching

pytestmark = [*MARKS[1:], pytest.mark.day_two]
BOOT = "cat /proc/sys/kernel/random/boot_id"
# dpkg then takes the mirror's dbus for an update. Its script asks for a reboot.
OUTDATE = r"sed -i '/^Package: dbus$/,/^$/s/^Version: .*/&~old/' /var/lib/dpkg/status"
LAST_STOP = "sudo journalctl -b -1 -o cat | grep -c -E '^(Reached target poweroff|Journal stopped)'"


@pytest.fixture(scope="module")
def guest(cloud, key):
    yield cloud.launch(key, "guest")
    cloud.bob("vm", "rm", "guest", "--yes")


def test_all_hosts_reboot_for_an_update_while_a_vm_answers(cloud, guest):
    for host in day_two.hosts(cloud.lab):
        cloud.lab.on(host, OUTDATE)
    boots, before = day_two.boots(cloud.lab), (inside(cloud, "guest", BOOT), fencings(cloud))
    began = time.monotonic()
    with watching(cloud, guest["address"]) as seen:
        cloud.bob("update", "--yes", seconds=2 * BUILD_SECONDS)
    print(f"update: {time.monotonic() - began:.0f} s, {seen}")
    assert not boots & day_two.boots(cloud.lab)
    assert (inside(cloud, "guest", BOOT), fencings(cloud)) == before
    assert not any(each["packages"] for each in cloud.asked("update", "--check")["hosts"])


def test_balancing_spreads_the_vms_of_a_crowded_host(cloud, key):
    with removing_new_vms(cloud):
        for vm in tiny(cloud, key, "load", "--count", "3", "--memory", "2GB"):
            cloud.bob("vm", "move", vm["name"], "n3")
        cloud.bob("balance", "--yes")
        # Cores are scarcer than memory here, and every VM has one, also that of the other tests.
        hosts = [vm["host"] for vm in cloud.asked("vm", "ls")["machines"]]
        counts = [hosts.count(host) for host in day_two.hosts(cloud.lab)]
        assert max(counts) - min(counts) == bool(len(hosts) % len(counts))
        assert cloud.asked("balance", "--plan")["moves"] == []


def test_after_a_shutdown_all_comes_back_and_nobody_was_fenced(cloud, guest):
    lab, fenced = cloud.lab, fencings(cloud)
    cloud.bob("shutdown", "--yes")
    day_two.await_off(lab)
    states = lab.sandbox.layout.dir.glob("nodes/*/upper/var/lib/bob/mariadb/grastate.dat")
    galera = [yaml.safe_load(each.read_text()) for each in states]
    assert sorted(each["safe_to_bootstrap"] for each in galera if each["seqno"] > 0) == [0, 0, 1]
    power(lab.sandbox, day_two.hosts(lab), "on")
    lab.sound(deadline=3 * LONG)
    day_two.await_idle(lab)
    assert inside(cloud, "guest", LAST_STOP) == ["2"]
    assert (fencings(cloud), consul(lab).kv.get(HA_PAUSE_KEY)) == (fenced, None)
    assert "noout" not in lab.on("n1", "ceph osd dump")


def test_a_plain_poweroff_shuts_the_guests_down(cloud, guest):
    cloud.bob("vm", "move", "guest", "n3")
    boot = inside(cloud, "guest", BOOT)
    cloud.lab.on("n3", "poweroff", check=False)
    day_two.await_off(cloud.lab, "n3")
    power(cloud.lab.sandbox, ["n3"], "on")
    cloud.lab.sound(deadline=3 * LONG)
    assert inside(cloud, "guest", BOOT) != boot
    assert inside(cloud, "guest", LAST_STOP) == ["2"]
