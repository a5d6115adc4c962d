"""No disk that holds data is written to unless a person has named it."""

from __future__ import annotations

import hashlib
import os
import random
from contextlib import suppress

import pytest

from bob.agent import ceph_daemons
from bob.agent.tasks import erase
from bob.errors import BobError, Permanent
from bob.machine import blockdev
from tests.unit.agent.agent_doubles import work
from tests.unit.agent.played_disks import BLANK, DATA, OTHER, OURS, DiskHost, labelled, spec


@pytest.fixture
def host(tmp_path, monkeypatch):
    monkeypatch.setattr(ceph_daemons, "own", lambda *places: None)
    monkeypatch.setattr(os, "fsync", lambda descriptor: None)
    monkeypatch.setattr(blockdev, "HEAD", 4096)
    return DiskHost(tmp_path)


def named(disk, identity=""):
    fingerprint = hashlib.sha256(disk.read_bytes()[: blockdev.HEAD]).hexdigest()
    return {"path": str(disk), "identity": identity, "fingerprint": fingerprint}


@pytest.mark.parametrize("content", [DATA, labelled(OTHER), b"", BLANK[:-1] + b"x"], ids=range(4))
def test_a_disk_without_our_label_is_neither_lost_nor_touched(host, content):
    disk = host.plug("sdb", content)
    result = host.task("start", spec(disk))
    assert result["lost"] == []
    assert "osd.0 stays down" in result["warnings"][0]
    with pytest.raises(BobError, match="left untouched"):
        host.task("start", spec(disk, worked=False))
    assert disk.read_bytes() == content


def test_only_its_own_disk_that_reads_as_blank_is_lost(host):
    disk = host.plug("sdb", BLANK, "S1")
    assert host.task("start", spec(disk, identity="S1"))["lost"] == [OURS]
    assert host.task("start", spec(disk, identity="S2"))["lost"] == []


def test_a_read_error_is_not_blank(host):
    disk = host.plug("sdb", BLANK)
    disk.unlink()
    disk.mkdir()
    assert host.task("start", spec(disk))["lost"] == []


def test_an_osd_follows_its_disk_to_another_name(host):
    first, second = host.plug("sdb", BLANK), host.plug("sdc", DATA)
    host.task("start", spec(first, worked=False))
    host.swap("sdb", "sdc")
    assert host.task("start", spec(first)) == {"lost": [], "warnings": []}
    assert (host.directory() / "block").resolve() == second
    assert first.read_bytes() == DATA


def test_a_reinstalled_host_starts_its_osd_without_formatting(host):
    disk = host.plug("sdb", labelled(OURS))
    host.task("start", spec(disk))
    assert "ceph-osd@0" in host.running
    assert not any("--mkfs" in command for command in host.asked)


def test_two_copies_of_an_osd_are_refused(host):
    disk = host.plug("sdb", labelled(OURS), "S1")
    host.plug("sdc", labelled(OURS), "S2")
    assert "copies of one OSD" in host.task("start", spec(disk))["warnings"][0]


def test_a_bad_disk_does_not_keep_the_next_one_down(host):
    bad, good = host.plug("sdb", DATA), host.plug("sdc", BLANK)
    with pytest.raises(Permanent):
        host.task("start", spec(bad, worked=False), spec(good, OTHER, 1, worked=False))
    assert host.running == {"ceph-osd@1"}


def test_erasing_an_osd_goes_by_its_label_and_a_failure_is_a_warning(host):
    other, ours = host.plug("sdb", DATA), host.plug("sdc", labelled(OURS))
    assert host.task("erase", spec(other))["warnings"] == []
    assert (other.read_bytes(), ours.read_bytes()) == (DATA, BLANK)
    assert "was not erased" in host.task("erase", spec(other))["warnings"][0]


@pytest.mark.parametrize("serials", [("S1", "S2"), ("", "")])
def test_wipe_refuses_a_disk_that_has_taken_the_name(host, serials):
    disk = host.plug("sdb", DATA, serials[0])
    host.plug("sdc", labelled(OTHER), serials[1])
    target = named(disk, serials[0])
    host.swap("sdb", "sdc")
    with pytest.raises(Permanent, match="not erased"):
        erase.run(work(host, disks=[target]))
    assert disk.read_bytes() == labelled(OTHER)


class Crash(BaseException):
    pass


@pytest.mark.parametrize("seed", range(60))
def test_no_sequence_of_failures_writes_to_data_that_nobody_named(host, monkeypatch, seed):
    dice, names = random.Random(seed), ["sda", "sdb", "sdc", "sdd", "sde"]
    contents = [DATA, DATA[::-1], labelled(OURS), labelled(OTHER), BLANK]
    disks = [
        host.plug(name, content, dice.choice(("", name)))
        for name, content in zip(names, contents, strict=True)
    ]
    wiped, replaced = named(disks[1]), spec(disks[3], OTHER, 1)
    specs = [spec(disks[2]), spec(disks[4], OURS.replace("1", "3"), 2, worked=False)]
    actions = [
        lambda: host.swap(*dice.sample(names, 2)),
        lambda: host.task("start", *specs, replaced),
        lambda: host.task(dice.choice(("stop", "remove")), dice.choice(specs)),
        lambda: host.task("erase", replaced),
        lambda: erase.run(work(host, disks=[wiped])),
    ]

    def flaky(call):
        def called(*args):
            if dice.random() < 0.1:
                raise dice.choice((OSError(5, "Input/output error"), Crash()))
            return call(*args)

        return called

    for name in ("pread", "pwrite"):
        monkeypatch.setattr(os, name, flaky(getattr(os, name)))
    for _ in range(30):
        host.failing = set(dice.sample(("ceph-osd", "ceph-bluestore-tool", "sync", "x", "y"), 1))
        with suppress(BobError, Crash):
            dice.choice(actions)()
        assert {DATA, labelled(OURS)} <= {disk.read_bytes() for disk in disks}
