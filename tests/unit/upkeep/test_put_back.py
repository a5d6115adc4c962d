"""A raft takes its old state back, also when its leader changes at that moment.

So does the operator's machine, whatever a refused `bob init` left there.
"""

from __future__ import annotations

import io
import tarfile
from pathlib import Path
from typing import Any, BinaryIO

import pytest

from bob.clients.http import Unreachable
from bob.upkeep.backup.run import know_again, put_back
from bob.upkeep.backup.sealing import Label, seal
from bob.waiting import Clock, Deadline
from tests.fakes.sim_clock import SimClock


class Raft:
    """Fails so many times; `got` is what it was given."""

    def __init__(self, failures: int) -> None:
        self.failures = failures
        self.got: list[bytes] = []

    def restore_snapshot(self, source: BinaryIO) -> None:
        self.got.append(source.read())
        if len(self.got) <= self.failures:
            raise Unreachable("500 leadership lost while committing log", sent=True)


def deadline(seconds: float) -> Deadline:
    """Time passes only while somebody waits."""
    clock = SimClock()
    return Deadline(seconds, Clock(clock.now, clock.advance))


def test_the_whole_state_is_sent_again() -> None:
    raft: Any = Raft(2)
    put_back(raft, io.BytesIO(b"state"), deadline(60.0))
    assert raft.got == [b"state"] * 3


def test_who_never_takes_it_is_told_of() -> None:
    raft: Any = Raft(1000)
    with pytest.raises(Unreachable, match="leadership lost"):
        put_back(raft, io.BytesIO(b"state"), deadline(60.0))


def test_what_a_refused_init_left_is_not_in_the_way(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("BOB_STATE", str(tmp_path))
    folder, file, archive = tmp_path / "clusters/c1", tmp_path / "c1.backup", io.BytesIO()
    folder.mkdir(parents=True)
    (folder / "init.lock").touch()
    with tarfile.open(fileobj=archive, mode="w") as members:
        members.addfile(tarfile.TarInfo("operator/context.json"))
    archive.seek(0)
    with file.open("wb") as sink:
        seal(archive, sink, Label("c1", "01ABC", "2026-01-01T00:00:00+00:00"), b"correct horse")
    assert know_again(file, b"correct horse") == "c1"
    assert [path.name for path in folder.iterdir()] == ["context.json"]
    assert list(folder.parent.glob("c1.before-*/init.lock"))
