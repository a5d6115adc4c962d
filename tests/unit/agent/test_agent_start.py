"""The beginning: configuration, systemd's socket."""

from __future__ import annotations

import errno
import socket
from pathlib import Path

import pytest

from bob import logs
from bob.agent import executor
from bob.agent.__main__ import REST_SECONDS, main
from bob.agent.executor import EpochFile
from bob.agent.work import kinds
from bob.daemon import parts


@pytest.fixture
def own_process(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """What the daemon sets for its whole process is put back."""
    monkeypatch.setenv("BOB_CACHE", str(tmp_path))
    monkeypatch.setattr(logs, "_stream", None)


@pytest.mark.usefixtures("own_process")
@pytest.mark.parametrize(
    ("content", "mode", "message"),
    [
        (None, 0o600, "does not exist"),
        ("{", 0o600, "is damaged"),
        ('{"cluster": "c1", "token": "s3cret"}', 0o600, "is damaged (at node"),
        ("{}", 0o644, "holds secrets but is readable"),
    ],
)
def test_a_bad_configuration_is_told_and_not_tried_again_at_once(
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    content: str | None,
    mode: int,
    message: str,
) -> None:
    rests: list[float] = []
    monkeypatch.setattr("time.sleep", rests.append)
    path = tmp_path / "agent.json"
    if content is not None:
        path.write_text(content)
        path.chmod(mode)
    folders = [f"--run-dir={tmp_path}", f"--data-dir={tmp_path}"]
    assert main([f"--config={path}", *folders]) == 1
    assert rests == [REST_SECONDS]
    said = capsys.readouterr().err
    assert message in said
    assert str(path) in said
    assert "s3cret" not in said


def test_systemd_is_told(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    place = str(tmp_path / "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(place)
        systemd.settimeout(10)
        parts.tell_ready()  # nobody listens: no error
        monkeypatch.setenv("NOTIFY_SOCKET", place)
        parts.tell_ready()
        assert systemd.recv(100) == b"READY=1"
        parts.tell_alive("follows")
        assert systemd.recv(100) == b"WATCHDOG=1\nSTATUS=follows"
    monkeypatch.setenv("WATCHDOG_USEC", "120000000")
    assert parts.watchdog_seconds() == 120


def test_the_epoch_is_kept(tmp_path: Path) -> None:
    path = tmp_path / "epoch"
    assert EpochFile(path).value == 0
    EpochFile(path).set(7)
    assert EpochFile(path).value == 7
    path.write_text("")
    assert EpochFile(path).value == 0


def test_a_full_disk_ends_no_task(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(executor, "write_private", full)
    kept = EpochFile(tmp_path / "epoch")
    kept.set(7)
    assert kept.value == 7


def test_every_kind_of_task_is_found() -> None:
    assert set(kinds()) == {
        "activate", "backup-files", "exists", "guest", "local-disk", "power", "updates",
        "blackout", "bmc-guid", "ceph", "configure", "disks", "erase",
        "hold-compute", "osds", "packages", "rebuild-monitor", "stop-compute", "vms", "wipe",
    }  # fmt: skip
