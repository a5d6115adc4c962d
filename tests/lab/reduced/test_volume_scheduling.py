"""Cinder's scheduler: what it knows of Ceph, and what a user sees when it finds no place."""

from datetime import datetime

import pytest

from tests.lab import ssh_guest
from tests.lab.everyday import run
from tests.lab.harness import LONG, await_true

pytestmark = [pytest.mark.services, pytest.mark.alone, pytest.mark.full]
STARTUP_WAIT = 60  # Cinder's `scheduler_driver_init_wait_time`


def test_a_missed_capacity_report_is_repeated_while_a_new_scheduler_still_waits(cloud):
    cinder, reports = cloud.openstack().block_storage, set()

    def reported_twice():
        reports.update(pool.capabilities["timestamp"] for pool in cinder.backend_pools())
        return len(reports) == 2

    await_true(reported_twice, what="two reports", deadline=LONG, interval=2)
    first, second = sorted(map(datetime.fromisoformat, reports))
    assert (second - first).total_seconds() < STARTUP_WAIT


def test_a_disk_without_a_backend_fails_with_the_reason(cloud, key, tmp_path):
    cinder = cloud.openstack().block_storage
    ssh_guest.add(cloud, tmp_path)
    cloud.bob("launch", "unplaced", "--key", key, *ssh_guest.SIZE)
    default = cinder.find_type("__DEFAULT__")
    cinder.update_type_extra_specs(default, volume_backend_name="missing")
    try:
        failed = run(cloud, "vm", "disk", "add", "unplaced", "1")
    finally:
        cinder.delete_type_extra_specs(default, ["volume_backend_name"])
    assert failed.returncode == 1
    assert "Could not find any available weighted backend" in " ".join(failed.stderr.split())
    await_true(lambda: not cinder.find_volume("unplaced-data"), what="its removal", deadline=LONG)
