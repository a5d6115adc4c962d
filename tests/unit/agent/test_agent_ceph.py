"""The task that creates OSDs never erases a disk on a guess."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from bob.agent.machine import Ran
from bob.agent.tasks import ceph
from bob.errors import Temporary
from tests.unit.agent.agent_doubles import PlayedMachine, work

OURS, OTHER = "11111111-aaaa", "22222222-bbbb"
DATA = b"guest data" * 2**18
FAILED_READS = [Ran(127, "ceph-bluestore-tool: not found"), Ran(1, "Input/output error")]
NOT_OURS = [*FAILED_READS, Ran(0, OTHER), Ran(1, f"cannot open {OURS}")]


class Host(PlayedMachine):
    """A host with osd.0 on one disk; `show-label` gives the `labels` in turn, then the last."""

    def __init__(self, root: Path, *labels: Ran, content: bytes = DATA) -> None:
        super().__init__(root)
        self.labels = list(labels)
        self.disk = root / "disk"
        self.disk.write_bytes(content)
        self.fsid = self.file(f"{ceph.ROOT}/osd/ceph-0/fsid")
        self.fsid.write_text(OURS)
        self.fsid.with_name("block").symlink_to(self.disk)

    def run(self, *argv: str, timeout: float) -> Ran:
        if argv[0] == "ceph-bluestore-tool":
            return self.labels.pop(0) if len(self.labels) > 1 else self.labels[0]
        if argv[0] == "wipefs":
            return Ran(0, "disk 0x0 ceph_bluestore")
        return super().run(*argv, timeout=timeout)

    def deploy(self, *more: dict) -> dict:
        osd = {"id": 0, "uuid": OURS, "disk": str(self.disk), "worked": True, "wipe": True}
        keys = json.dumps({"osds": {OURS: "key", OTHER: "key"}}).encode()
        return ceph.run(work(self, keys, osds=[osd, *more]))


@pytest.fixture(autouse=True)
def no_ceph_user(monkeypatch):
    monkeypatch.setattr(ceph, "_own", lambda *places: None)


@pytest.mark.parametrize("label", NOT_OURS)
def test_a_disk_without_our_readable_label_is_left_untouched(tmp_path, label):
    host = Host(tmp_path, label)
    with pytest.raises(Temporary, match=r"should hold osd\.0.*left untouched"):
        host.deploy()
    assert host.disk.read_bytes() == DATA
    assert host.fsid.exists()


def test_a_second_read_that_fails_does_not_revive_an_old_wipe(tmp_path):
    host = Host(tmp_path, Ran(0, OURS), FAILED_READS[0])
    assert host.deploy() == {"lost": []}
    assert host.disk.read_bytes() == DATA


def test_a_running_osd_is_left_alone(tmp_path):
    host = Host(tmp_path, FAILED_READS[0])
    host.running.add("ceph-osd@0")
    assert host.deploy() == {"lost": []}
    assert host.disk.read_bytes() == DATA
    assert "ceph-osd@0" in host.running


def test_only_a_disk_that_reads_as_blank_is_lost(tmp_path):
    assert Host(tmp_path, FAILED_READS[1], content=bytes(2**20)).deploy() == {"lost": [OURS]}


def test_a_device_without_a_size_is_not_blank(tmp_path):
    with pytest.raises(Temporary):
        Host(tmp_path, FAILED_READS[1], content=b"").deploy()


def test_a_read_error_is_not_blank(tmp_path):
    host = Host(tmp_path, FAILED_READS[1])
    host.disk.unlink()
    host.disk.mkdir()
    with pytest.raises(Temporary, match="cannot be read"):
        host.deploy()


def test_a_bad_disk_does_not_keep_the_next_one_down(tmp_path):
    host = Host(tmp_path, FAILED_READS[1])
    with pytest.raises(Temporary):
        host.deploy({"id": 1, "uuid": OTHER, "disk": "file:1GB", "size": 1})
    assert "ceph-osd@1" in host.running


@pytest.mark.parametrize("label", [Ran(0, OURS), *NOT_OURS])
def test_removing_an_osd_erases_only_the_disk_with_its_label(tmp_path, label):
    host = Host(tmp_path, label)
    ceph.run(work(host, remove_osds=[0]))
    assert (host.disk.read_bytes() != DATA) == (label == Ran(0, OURS))
    assert not host.fsid.exists()
