"""Real restic on targets that fail."""

from __future__ import annotations

import os
import tempfile

import pytest

from bob.backups import restic
from bob.backups.processes import Command, Runner
from bob.backups.restic import NoRepository, TargetFault
from bob.backups.target import Target
from bob.errors import LockLost, Permanent
from tests import sftp
from tests.bastion import make_key
from tests.disks import sh

pytestmark = pytest.mark.day_two
ADDRESS = "127.44.0.2"


def opened(url, key="right", runner=None, **login):
    return restic.opened(Target(url=str(url), key=key, **login), runner or Runner())


def put(repository, data):
    with tempfile.TemporaryFile() as file:
        file.write(data)
        return repository.put("file", file)


@pytest.fixture
def small(tmp_path):
    (place := tmp_path / "quota 'full', ü").mkdir()
    sh(place, 'mount -t tmpfs -o size=4M none "$PWD"')
    yield place
    sh(place, 'umount -l "$PWD"')


def test_a_full_or_read_only_target_is_named_and_can_still_be_read(small):
    with opened(small) as repository:
        with pytest.raises(NoRepository):
            put(repository, b"early")
        assert not any(small.iterdir())
        repository.ensure()
        kept = put(repository, b"kept")
        with pytest.raises(TargetFault, match="is full"):
            put(repository, os.urandom(8 * 2**20))
        sh(small, 'mount -o remount,ro "$PWD"')
        with pytest.raises(TargetFault, match="is read-only"):
            put(repository, b"more")
        assert (len(repository.snapshots()), repository.get(kept, "file")) == (1, b"kept")
    with opened(small, "wrong") as repository, pytest.raises(TargetFault, match="recovery key"):
        repository.ensure()


def test_sftp_pins_its_host_and_names_a_wrong_login_and_an_outage(tmp_path):
    def refused(target, message):
        with restic.opened(target, Runner()) as other, pytest.raises(TargetFault, match=message):
            other.ensure()

    key = make_key(tmp_path / "key")
    with sftp.serving(ADDRESS, key) as url:
        with opened(f"{url}{tmp_path}/my backups", ssh_key=key.read_text()) as repository:
            repository.ensure()
            assert repository.get(put(repository, b"data"), "file") == b"data"
            pinned = repository.pinned()
        stranger = make_key(tmp_path / "other").read_text()
        refused(pinned.model_copy(update={"ssh_key": stranger}), "rejects the credentials")
    refused(pinned, "is unreachable")
    with sftp.serving(ADDRESS, key):
        refused(pinned, "new SSH host key")


def test_a_stream_that_breaks_off_stalls_or_is_interrupted_is_not_stored(tmp_path):
    def interrupt(total):
        if total > 2**22:
            raise LockLost("another agent leads")

    start = "head -c 9M /dev/zero; "
    with opened(tmp_path) as repository:
        repository.ensure()
        for rest, runner, progress, error in (
            ("exit 5", Runner(), int, "status 5"),
            ("exec sleep 600", Runner(stall=3), int, "timed out"),
            ("true", Runner(), interrupt, "another agent"),
        ):
            with pytest.raises((Permanent, LockLost), match=error):
                runner.pipe(Command(("sh", "-c", start + rest)), repository.writer("f"), progress)
        assert repository.snapshots() == []
