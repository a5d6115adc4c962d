"""The whole sandbox is destroyed, and its cloud comes back from the backup target.

test_day_two.py does the same for the state of three servers.
"""

from __future__ import annotations

import time

import pytest

from bob.metering import ledger
from bob.monitoring.database import on_workstation
from bob.state.operator_context import Context
from sidecars.runtime.influx import METERING
from tests.lab import day_two, ssh_guest
from tests.lab.clouds import BUILD_SECONDS
from tests.lab.everyday import MARKS, inside, run

pytestmark = [*MARKS[1:], pytest.mark.day_two]


def test_a_file_is_read_over_ssh_on_new_hosts(cloud, key, tmp_path, monkeypatch):
    ssh_guest.add(cloud, tmp_path)
    lab = cloud.lab
    cloud.bob("user", "add", "dev", "--project", "lab", "--file", f"{tmp_path}/clouds.yaml")
    member = "--cluster", f"{tmp_path}/clouds.yaml"
    lab.bob("launch", "precious", "--key", key, *ssh_guest.SIZE, *member)
    cloud.bob("vm", "disk", "add", "precious", "1")
    inside(cloud, "precious", "until [ -b /dev/vdb ]; do sleep 1; done")
    inside(cloud, "precious", "echo survives | tee note | dd of=/dev/vdb conv=fsync")
    cloud.bob("vm", "snapshot", "precious", "old")
    cloud.openstack().create_volume(1, name="needless")
    monkeypatch.setenv("BOB_STATE", str(lab.state))
    billed = ledger.Entry("unknown-to-nova", 2, ledger.DELETED, 1, 'a "b"\n\\', "gone", 1, 2, 3)
    on_workstation(Context.load(lab.sandbox.name)).write([billed.line()], METERING)
    with day_two.outside(lab, tmp_path) as target:
        cloud.bob("backups", "target", "add", "offsite", *target)
        cloud.bob("backups", "run", "--target", "offsite")
    day_two.lose_everything(lab)

    with day_two.outside(lab, tmp_path) as target:
        hosts = f"--ssh-key={lab.sandbox.layout.ssh_key}", f"--file={tmp_path}/new.yaml"
        began = time.monotonic()
        words = (
            "backups",
            "recover",
            *target,
            *hosts,
            "--first=precious",
            "--skip=needless",
            "--yes",
        )
        assert "needless was skipped" in lab.bob(*words, code=9, seconds=2 * BUILD_SECONDS).stderr
        print(f"recovery: {time.monotonic() - began:.0f} s")
        assert inside(cloud, "precious", "head -qn1 note /dev/vdb") == ["survives"] * 2
        assert billed in ledger.entries(on_workstation(Context.load(lab.sandbox.name)))
        assert "precious" in lab.bob("vm", "ls", *member).stdout
        assert "incomplete" in run(cloud, "vm", "rollback", "precious", "--yes").stderr
        cloud.bob("launch", "fresh", "--key", key, *ssh_guest.SIZE, "--no-wait")
        cloud.bob("vm", "rm", "fresh", "--yes")
        cloud.bob("vm", "restore", "precious", "--as", "copy", "--target", "offsite")
        assert "copy" in lab.bob("vm", "ls", *member).stdout
        cloud.bob("vm", "backup", "precious", "--target", "offsite")
        cloud.bob("backups", "drill", "precious", "--target", "offsite")
        cloud.openstack().delete_volume("needless")
