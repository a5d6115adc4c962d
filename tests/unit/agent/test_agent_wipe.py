"""The task `wipe` on a host whose systemd is played."""

from __future__ import annotations

import getpass
from pathlib import Path

import pytest

from bob.agent.tasks import vms, wipe
from bob.errors import Permanent
from tests.unit.agent.agent_doubles import PlayedMachine, work

HOME = Path("~").expanduser()


def test_the_wiping_begins_when_the_result_is_written(tmp_path: Path) -> None:
    machine = PlayedMachine(tmp_path)
    machine.file("/etc/bob/cluster").write_text("c1 01H\n")
    keys = machine.file(str(HOME / ".ssh/authorized_keys"))
    keys.write_text("ssh-ed25519 A me\nssh-ed25519 B bob-c1\nssh-ed25519 C bob-c12\n")
    task = work(machine, users=[getpass.getuser()])
    assert wipe.run(task) == {}
    assert machine.asked == []
    assert keys.read_text() == "ssh-ed25519 A me\nssh-ed25519 C bob-c12\n"
    for action in task.afterwards:
        action()
    assert [line.split()[0] for line in machine.asked] == ["systemd-run"]
    assert machine.path("/run/bob-wipe.sh").stat().st_mode & 0o777 == 0o700


def test_virtual_machines_that_run_are_not_ended_unasked(tmp_path: Path) -> None:
    machine = PlayedMachine(tmp_path)
    machine.file("/etc/bob/cluster").write_text("c1 01H\n")
    machine.file("/proc/7/stat").write_text("7 (qemu-system-x86) S 1 7 7 0 -1 0" + " 0" * 40)
    vms.run(work(machine))  # not ours: this host was never made to run any
    machine.file("/var/lib/bob/compute/wire.py").touch()
    for task in (vms, wipe):
        with pytest.raises(Permanent, match="1 VMs are running on this host"):
            task.run(work(machine))
    assert not machine.path("/run/bob-wipe.sh").exists()
    assert wipe.run(work(machine, end_vms=True, users=[getpass.getuser()])) == {}


def test_a_host_of_nobody_is_not_wiped(tmp_path: Path) -> None:
    with pytest.raises(Permanent, match="unknown which cluster this host belongs to"):
        wipe.run(work(PlayedMachine(tmp_path)))
