"""Snapshots on the leader's disk: whole or not there, and only of the last operations."""

from __future__ import annotations

import stat
from pathlib import Path
from types import SimpleNamespace
from typing import Any, BinaryIO, cast

import pytest

from bob.errors import Temporary
from bob.members.servers.snapshot import KEPT, Snapshot, outdated, write_whole
from bob.waiting import Deadline


def test_a_snapshot_is_private_and_has_its_name_only_when_it_is_whole(tmp_path: Path) -> None:
    path = tmp_path / "one.nomad.snap"

    def broken(sink: BinaryIO) -> None:
        sink.write(b"half")
        raise Temporary("cut off")

    with pytest.raises(Temporary):
        write_whole(path, broken)
    assert list(tmp_path.iterdir()) == []
    write_whole(path, lambda sink: cast(None, sink.write(b"all")))
    assert path.read_bytes() == b"all"
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert list(tmp_path.iterdir()) == [path]


def test_only_the_last_operations_keep_their_snapshots() -> None:
    paths = [Path(f"{number}.{raft}.snap") for number in range(1, 5) for raft in ("a", "b")]
    assert outdated(paths, 3) == [Path("1.a.snap"), Path("1.b.snap")]
    assert outdated(paths, 4) == []


def test_what_a_robot_that_was_killed_left_behind_goes_too(tmp_path: Path) -> None:
    (tmp_path / "0.nomad.snap.part").touch()
    nomad = SimpleNamespace(operator=SimpleNamespace(save_snapshot=lambda _: None))
    for number in range(1, KEPT + 1):
        operation = SimpleNamespace(id=str(number))
        context: Any = SimpleNamespace(operation=operation, networks={}, nomad=nomad)
        Snapshot(tmp_path).apply(context, Deadline(1))
    found = {path.name for path in tmp_path.iterdir()}
    assert found == {f"{number}.nomad.snap" for number in range(1, KEPT + 1)}
