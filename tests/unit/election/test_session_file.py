"""The session id below /run."""

from __future__ import annotations

import errno
import stat
from pathlib import Path

import pytest

from bob import election
from bob.election import SessionFile
from bob.errors import Permanent


def test_the_id_is_found_by_the_next_process(tmp_path: Path) -> None:
    path = tmp_path / "bob" / "session"
    first = SessionFile(path)
    assert first.load() == ""
    first.save("abc")
    assert first.load() == "abc"
    first.close()
    second = SessionFile(path)
    assert second.load() == "abc"
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    second.save("")
    assert second.load() == ""


def test_two_agents_cannot_share_a_session(tmp_path: Path) -> None:
    path = tmp_path / "session"
    first = SessionFile(path)
    with pytest.raises(Permanent, match="another agent is running on this node"):
        SessionFile(path)
    first.close()
    SessionFile(path).close()


def test_without_room_the_old_id_can_still_be_forgotten(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = SessionFile(tmp_path / "session")
    file.save("abc")

    def full(*_: object, **__: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(election, "write_private", full)
    with pytest.raises(Permanent, match="No space") as error:
        file.save("def")
    assert "df -h" in error.value.cure
    file.save("")
    assert file.load() == ""
