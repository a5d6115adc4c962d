"""What restic's and Ceph's messages mean, and which streams are whole."""

import random
import struct
from types import SimpleNamespace

import pytest

from bob.backups import steps
from bob.backups.catalog import Backup, Part
from bob.backups.diffs import HEADER, Framing
from bob.backups.operations import recover_disks
from bob.backups.rbd import Gone, Rbd
from bob.backups.restic import Damaged, NoRepository, TargetFault, explain
from bob.backups.steps import is_too_full
from bob.backups.target import Target, checked_url
from bob.errors import PreflightRefused

CONFIG = "Fatal: unable to open config file: Stat: {}\nIs there a repository at this location?"


@pytest.mark.parametrize(
    ("cause", "kind", "words"),
    [
        ("stat /b/config: no such file or directory", NoRepository, "has no repository"),
        ("The specified key does not exist.", NoRepository, "has no repository"),
        ("401 Unauthorized", TargetFault, "rejects the credentials"),
        ("Please reduce your request rate.", TargetFault, "limits the request rate"),
        ("The difference between the request time and ours is too large.", TargetFault, "clock"),
        ("503 Service Unavailable", TargetFault, "cannot be opened"),
        ("stat /b/config: input/output error", TargetFault, "cannot be opened"),
    ],
)
def test_only_a_missing_config_is_a_missing_repository(cause, kind, words):
    error = explain("/b", CONFIG.format(cause), reading=True)

    assert (type(error), words in str(error)) == (kind, True)


@pytest.mark.parametrize("cause", ["read /b/data/0a: input/output error", "SSH_FX_FAILURE"])
def test_a_bad_sector_is_damage_and_no_outage(cause):
    said = f"Load(<data/0a1b2c3d4e>, 10, 0) returned error, retrying after 1s: {cause}"

    assert isinstance(explain("/b", said, reading=True), Damaged)
    assert isinstance(explain("/b", said.replace("Load", "Save")), TargetFault)


@pytest.mark.parametrize(
    ("typed", "user"),
    [("u@corp.example", "u@corp.example"), ("u%40corp", "u@corp"), ("CORP\\u", "CORP\\u")],
)
def test_an_sftp_user_may_be_of_a_domain(typed, user):
    assert Target(url=checked_url(f"sftp://{typed}@nas.example/b")).user == user


@pytest.mark.parametrize("check", ["OSD_FULL", "OSD_BACKFILLFULL", "POOL_FULL"])
def test_a_nearly_full_ceph_stops_no_restore(check):
    near = ["OSD_NEARFULL", "POOL_NEARFULL", "POOL_NEAR_FULL"]

    assert (is_too_full(near), is_too_full([*near, check])) == (False, True)


def is_whole(stream, step):
    framing = Framing()
    for at in range(0, len(stream), step):
        framing.feed(stream[at : at + step])
    return framing.is_whole


@pytest.mark.parametrize("step", [1, 7, 10**6])
def test_a_stream_with_a_hole_is_not_whole(step):
    chance = random.Random(step)
    writes = (struct.pack("<cQQ", b"w", n, 500) + chance.randbytes(500) for n in range(9))
    records = b"t\1\0\0\0x", struct.pack("<cQ", b"s", 9), *writes, struct.pack("<cQQ", b"z", 0, 9)
    stream = b"".join((HEADER, *records, b"e"))

    assert is_whole(stream, step)
    assert not any(is_whole(each, step) for each in (b"", stream[:-1], stream[9:], stream + b"e"))
    for start in range(100, 4000, 333):
        assert not is_whole(stream[:start] + stream[start + chance.randrange(600, 900) :], step)


def test_a_recovery_that_cannot_fit_is_refused_before_it_copies(monkeypatch):
    parts = [Part(source=f"vms/{n}", version="", size=10**12, length=4 * 10**9) for n in "abc"]
    backup = Backup(id="", kind="vm", subject="vm", name="vm", parts=parts)
    store = SimpleNamespace(rbd=SimpleNamespace(images=lambda _: ["vms/a"]))

    monkeypatch.setattr(steps, "free_bytes", lambda _: 8 * 10**9)
    recover_disks._check_space(None, store, [backup])
    monkeypatch.setattr(steps, "free_bytes", lambda _: 7 * 10**9)
    with pytest.raises(PreflightRefused, match="need up to 8 GB, and Ceph has 7 GB"):
        recover_disks._check_space(None, store, [backup])


def test_snapshots_are_listed_while_another_image_is_deleted():
    class Busy(Rbd):
        def ask(self, *words):
            if {"--long", "vms/gone"} & {*words}:
                raise Gone("(2) No such file")
            return ["gone", "kept"] if words[0] == "ls" else [{"name": "old"}]

    assert [*Busy(None).all_snapshots("vms")] == [("vms/kept", "old")]
