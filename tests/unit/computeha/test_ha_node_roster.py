"""Which VMs a host says that it runs."""

from __future__ import annotations

from pathlib import Path

import pytest

from computeha.model import UNNAMED, UNSEEN
from computeha.node.vms import ALL_SECONDS, OLD_SECONDS, YOUNG_SECONDS, Processes, Roster

STAT = "7 ({}) S 1 7 7 0 -1 4194560 0 0 0 0 0 0 0 0 0 0 1 0 99 1 1\n"
ID = "70a599e0-31e7-49b7-b260-{:012}"


class Host:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.now = 100.0
        self.news = 0
        self.roster = Roster(
            "nova-compute", lambda: self.now, self.tell, Processes(folder), folder / "units"
        )
        (folder / "units").mkdir()

    def tell(self) -> None:
        self.news += 1

    def process(self, pid: int, name: str, *words: str) -> None:
        (self.folder / str(pid)).mkdir(exist_ok=True)
        (self.folder / str(pid) / "stat").write_text(STAT.format(name))
        (self.folder / str(pid) / "cmdline").write_text("\0".join((name, *words, "")))

    def vm(self, pid: int, number: int) -> None:
        self.process(pid, "qemu-system-x86", "-name", "a", "-uuid", ID.format(number), "-m", "64")

    def look(self, later: float = 1.0) -> tuple[str, tuple[str, ...]]:
        self.now += later
        self.roster.look()
        return self.roster.seen


@pytest.fixture
def host(tmp_path: Path) -> Host:
    return Host(tmp_path)


def test_vms_are_told_by_the_ends_of_their_ids(host: Host) -> None:
    host.vm(20, 7)
    host.process(21, "kvm", "-m", "64")
    host.process(22, "sleep", "-uuid", "x")
    assert host.look()[1] == (UNNAMED, "000000000007")
    assert host.look()[1] == (UNNAMED, "000000000007") and host.news == 1
    host.process(20, "postgres")
    assert host.look()[1] == (UNNAMED,) and host.news == 2


def test_a_child_of_libvirt_is_a_vm_a_moment_later(host: Host) -> None:
    host.look()
    host.process(30, "rpc-worker")
    host.look()
    host.vm(30, 8)
    assert host.look(YOUNG_SECONDS / 2)[1] == ("000000000008",)


def test_a_vm_that_was_seen_before_its_command_line_gets_its_name_later(host: Host) -> None:
    host.process(20, "qemu-system-x86")
    assert host.look()[1] == (UNNAMED,)
    host.vm(20, 7)
    assert host.look()[1] == ("000000000007",)


def test_others_are_looked_at_now_and_then(host: Host) -> None:
    host.process(40, "sleep")
    host.look()
    host.look(YOUNG_SECONDS)
    host.vm(40, 9)
    assert host.look()[1] == ()
    assert host.look(ALL_SECONDS)[1] == ("000000000009",)


def test_what_was_seen_long_ago_is_not_all(host: Host) -> None:
    assert UNSEEN in host.roster.seen[1]
    host.vm(20, 7)
    host.look()
    host.now += 2 * OLD_SECONDS
    assert host.roster.seen[1] == ("000000000007", UNSEEN)


def test_each_start_of_nova_compute_has_a_name(host: Host) -> None:
    assert host.look()[0] == ""
    link = host.folder / "units/invocation:nova-compute.service"
    link.symlink_to("f" * 20 + "a" * 12)
    assert host.look()[0] == "a" * 12


@pytest.mark.parametrize(
    ("words", "counted"),
    [
        (("--version",), False),
        (("-S", "-nodefaults", "-machine", "none,accel=kvm:tcg"), False),
        (("-machine", "q35", "-hda", "disk"), True),
        (("-machine", "none", "-machine", "q35"), True),
        (("-name", "--version"), True),
        ((), True),
    ],
)
def test_a_probe_of_qemu_is_no_vm(host, words, counted):
    host.process(7, "qemu-system-x86", *words)
    assert len(host.look()[1]) == counted
