"""What reaches the log file."""

from __future__ import annotations

import json
import os
from datetime import datetime
from pathlib import Path

import pytest

from bob import __version__, logs, paths
from bob.errors import Temporary, UsageError


@pytest.fixture(autouse=True)
def put_back(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logs, "_file", None)
    monkeypatch.setattr(logs, "_stream", None)


@pytest.fixture
def log_file(tmp_path: Path) -> Path:
    file = logs.start("test", tmp_path)
    assert file
    return file


def written(path: Path) -> dict[str, object]:
    found: dict[str, object] = json.loads(path.read_text().splitlines()[-1])
    return found


def test_only_the_owner_may_read_it(log_file: Path) -> None:
    assert log_file.stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize("field", ["token", "agent_token", "password", "gossip_key", "encrypt"])
def test_fields_that_speak_of_secrets_are_replaced(log_file: Path, field: str) -> None:
    logs.get().info("made", **{field: "s3cret"})
    assert written(log_file)[field] == "[redacted]"
    assert "s3cret" not in log_file.read_text()


def test_a_login_in_a_url_is_replaced(log_file: Path) -> None:
    logs.get().info("started", arguments=["--mirror", "https://joe:s3cret@mirror.example/x"])
    assert written(log_file)["arguments"] == ["--mirror", "https://[redacted]@mirror.example/x"]


def test_an_invitation_of_a_manager_is_replaced(log_file: Path) -> None:
    logs.get().info("started", arguments=["tunnel", "join", "bob-tunnel-1:s3-cret_", "--yes"])
    assert written(log_file)["arguments"][2:] == ["bob-tunnel-1:[redacted]", "--yes"]


def test_the_journal_tells_of_each_start_of_a_daemon(capsys: pytest.CaptureFixture[str]) -> None:
    logs.start_daemon()
    line = json.loads(capsys.readouterr().out)
    assert (line["event"], line["version"]) == ("starting", __version__)


def test_a_command_runs_without_a_log_where_none_can_be_written(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "file").touch()
    assert logs.start("test", tmp_path / "file" / "logs") is None
    for name in ("BOB_STATE", "XDG_STATE_HOME"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setattr(Path, "home", lambda: (_ for _ in ()).throw(RuntimeError("no home")))
    assert logs.start("test") is None
    logs.get().info("goes nowhere")
    with pytest.raises(UsageError, match="no home directory") as nowhere:
        paths.state_dir()
    assert "BOB_STATE" in nowhere.value.cure


def test_old_logs_are_removed(tmp_path: Path, log_file: Path) -> None:
    for number in range(logs.KEPT_LOGS + 10):
        (tmp_path / f"20200101T{number:06}-old-1.log").touch()
    logs.start("again", tmp_path)
    assert len(list(tmp_path.glob("*.log"))) == logs.KEPT_LOGS


def test_a_failure_that_lasts_is_logged_once(log_file: Path) -> None:
    fault = logs.Fault("check")
    fault.failed(ValueError("down"))
    fault.failed(ValueError("down"))
    fault.failed(Temporary("refused", cure="Ask again."))
    fault.passed()
    fault.passed()
    lines = [json.loads(line) for line in log_file.read_text().splitlines()]
    assert [line["error"] for line in lines] == ["down", "refused", "passed"]
    assert [line.get("cure") for line in lines] == [None, "Ask again.", None]


def test_a_line_has_what_was_bound_when_it_was_and_how_bad_it_is(log_file: Path) -> None:
    logs.get().bind(operation="01X", path=Path("/x")).warning("left", operation="01Y")
    line = written(log_file)
    assert datetime.fromisoformat(str(line.pop("timestamp"))).tzinfo
    assert line == {"operation": "01Y", "path": "/x", "event": "left", "level": "warning"}


def test_a_defect_is_logged_with_its_traceback_and_no_login(log_file: Path) -> None:
    try:
        raise ValueError("no answer of https://joe:s3cret@mirror.example")
    except ValueError:
        logs.get().exception("BUG")
    text = str(written(log_file)["exception"])
    assert text.startswith("Traceback")
    assert text.endswith("ValueError: no answer of https://[redacted]@mirror.example")


def test_a_full_disk_stops_no_command(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    opened = os.open
    monkeypatch.setattr(os, "open", lambda _, *how: opened("/dev/full", *how))
    logs.start("test", tmp_path)
    logs.get().info("started")
