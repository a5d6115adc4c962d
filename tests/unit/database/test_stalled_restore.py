"""A restore waits for `mariadb-backup --prepare` only while it makes progress."""

import subprocess
from types import SimpleNamespace as Some

import pytest

from galera_bootstrap.backup import mariadb
from galera_bootstrap.backup.errors import Failed


def wait(tmp_path, *outputs):
    """Wait for a process that writes one of `outputs` in each period, and then exits with 3."""
    left = list(outputs)
    with (tmp_path / "log").open("w+b", buffering=0) as log:

        def period(seconds):
            if not left:
                return 3
            log.write(left.pop(0))
            raise subprocess.TimeoutExpired("mariadb-backup", seconds)

        return mariadb.wait_unless_stalled(Some(wait=period), log)


def test_a_long_recovery_is_waited_for(tmp_path):
    assert wait(tmp_path, b"900 pages\n", b"500 pages\n", b"100 pages\n") == 3


def test_a_silent_one_fails_with_its_last_output(tmp_path):
    with pytest.raises(Failed, match="no progress for 1800 s: 900 pages"):
        wait(tmp_path, b"900 pages\n", b"")
