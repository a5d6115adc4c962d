"""A running CephFS gets the failover settings that it lacks."""

from unittest.mock import Mock

import pytest

from bob.operations.step import DONE
from bob.storage import cephfs
from bob.storage.optional import FILE_SYSTEM, METADATA

SETTINGS = [{"section": who, "name": e} for who, names in cephfs.TUNED.items() for e in names]


def running(monkeypatch, settings):
    found = {"mdsmap": {"fs_name": FILE_SYSTEM, "max_mds": 2, "flags": 0}}
    ceph = Mock(get={"fs dump": {"filesystems": [found]}, "config dump": settings}.get)
    monkeypatch.setattr(
        cephfs, "record", Mock(read=lambda _: Mock(pools=[METADATA]), ceph=lambda _: ceph)
    )
    monkeypatch.setattr(cephfs, "_wanted", lambda _: True)
    return ceph


@pytest.mark.parametrize(("settings", "done"), [(SETTINGS, True), (SETTINGS[1:], False)])
def test_a_missing_setting_repeats_the_step(monkeypatch, settings, done):
    running(monkeypatch, settings)
    assert (cephfs.FileSystem().probe(Mock()) == DONE) == done


def test_the_operators_number_of_ranks_stays(monkeypatch):
    ceph = running(monkeypatch, [])
    monkeypatch.setattr(cephfs.FileSystem, "wait_until_done", Mock())
    cephfs.FileSystem().apply(Mock(), Mock())
    assert "assimilate-conf" in str(ceph.ask.mock_calls)
    assert "fs set" not in str(ceph.ask.mock_calls)
