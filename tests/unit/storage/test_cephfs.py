"""A running CephFS gets the failover settings that it lacks."""

from unittest.mock import Mock

import pytest

from bob.operations.step import DONE
from bob.storage import cephfs
from bob.storage.optional import FILE_SYSTEM, METADATA

SETTINGS = [{"section": who, "name": e} for who, names in cephfs.TUNED.items() for e in names]


@pytest.mark.parametrize(("settings", "done"), [(SETTINGS, True), (SETTINGS[1:], False)])
def test_a_missing_setting_repeats_the_step(monkeypatch, settings, done):
    running = {"mdsmap": {"fs_name": FILE_SYSTEM, "max_mds": 1, "flags": 0}}
    answers = {"fs dump": {"filesystems": [running]}, "config dump": settings}
    record = Mock(read=lambda _: Mock(pools=[METADATA]), ceph=lambda _: answers)
    monkeypatch.setattr(cephfs, "record", record)
    monkeypatch.setattr(cephfs, "_wanted", lambda _: True)
    assert (cephfs.FileSystem().probe(Mock()) == DONE) == done
