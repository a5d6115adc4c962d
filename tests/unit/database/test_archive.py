"""The file of a backup: what is not whole is never taken for one."""

from __future__ import annotations

import io
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from galera_bootstrap.backup import archive

LABEL = {"service": "mariadb", "backup": "20261121-030000"}
DATA = os.urandom(3000) + bytes(5000)


def made(data: bytes = DATA, whole: Callable[[], None] = lambda: None) -> bytes:
    sink = io.BytesIO()
    archive.write(LABEL, io.BytesIO(data), sink, whole)
    return sink.getvalue()


@pytest.mark.parametrize("size", [0, 1, archive.PIECE, 2 * archive.PIECE + 7])
def test_what_goes_in_comes_out(size: int) -> None:
    data = os.urandom(size)
    assert b"".join(archive.content(io.BytesIO(made(data)))) == data


def test_no_part_of_one_is_a_backup() -> None:
    whole = made()
    for size in (*range(0, len(whole) - 100, 97), *range(len(whole) - 100, len(whole))):
        with pytest.raises(archive.Broken):
            list(archive.pieces(io.BytesIO(whole[:size]), lambda _: None))


def test_a_changed_byte_is_seen() -> None:
    whole = made()
    for place in range(0, len(whole) - 1, 53):
        changed = bytearray(whole)
        changed[place] ^= 1
        with pytest.raises(archive.Broken):
            list(archive.pieces(io.BytesIO(bytes(changed)), lambda _: None))


def test_a_source_that_fails_leaves_no_end() -> None:
    sink = io.BytesIO()

    def fail() -> None:
        raise OSError("the server is gone")

    with pytest.raises(OSError, match="gone"):
        archive.write(LABEL, io.BytesIO(DATA), sink, fail)
    with pytest.raises(archive.Broken, match="truncated"):
        list(archive.pieces(io.BytesIO(sink.getvalue()), lambda _: None))


def test_a_file_is_there_whole_or_not_at_all(tmp_path: Path) -> None:
    file = tmp_path / "one.backup"
    with pytest.raises(archive.Broken):
        archive.receive(io.BytesIO(made()[:-9]), file)
    assert list(tmp_path.iterdir()) == []

    def full() -> None:
        raise OSError("no room")

    with pytest.raises(OSError, match="no room"):
        archive.receive(io.BytesIO(made()), file, full)
    assert list(tmp_path.iterdir()) == []
    assert archive.receive(io.BytesIO(made()), file) == LABEL
    assert [path.name for path in tmp_path.iterdir()] == ["one.backup"]
    assert file.stat().st_mode & 0o777 == 0o600
    assert archive.read_label(file) == LABEL
