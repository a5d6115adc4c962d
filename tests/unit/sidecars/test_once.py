"""What prepares a database runs once for it, whoever comes first."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.scripts import install

# Stands for the library: the marks are lines of a file, the lock is free unless it is said.
DATABASE = """
import os
from pathlib import Path

MARKS, HALF = Path(__file__).with_name("marks"), Path(__file__).with_name("half")

class Error(Exception): pass
class OperationalError(Error): pass

class Cursor:
    def __enter__(self): return self
    def __exit__(self, *_): pass
    def execute(self, text, values=()):
        known = MARKS.read_text().splitlines() if MARKS.exists() else []
        self.row = None
        if "GET_LOCK" in text:
            self.row = (0 if os.environ.get("HELD") else 1,)
        elif text.startswith("SELECT"):
            self.row = ("then",) if values[0] in known else None
        elif text.startswith("DELETE"):
            MARKS.write_text("\\n".join(k for k in known if not k.startswith(values[0][:-1])))
        elif text.startswith("CREATE DATABASE"):
            with MARKS.with_name("done").open("a") as file:
                file.write(text.split()[5])
        elif text.startswith("SHOW"):
            self.rows = [("bob_once",), *([("half",)] if HALF.exists() else [])]
        elif text.startswith("DROP TABLE"):
            assert text == "DROP TABLE `half`"
            HALF.unlink()
        elif text.startswith("INSERT") and os.environ.get("LOST") == values[0]:
            raise OperationalError("connection lost")
        elif text.startswith("INSERT"):
            MARKS.write_text("\\n".join([*known, values[0]]))
    def fetchone(self): return self.row
    def fetchall(self): return self.rows

class Connection:
    def cursor(self): return Cursor()
    def ping(self, reconnect): pass

def connect(**_): return Connection()
"""


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "pymysql.py").write_text(DATABASE)
    install("sidecars.openstack.once", tmp_path / "once.py")
    return tmp_path


def once(folder: Path, step: str, *commands: str, **more: str) -> subprocess.CompletedProcess[str]:
    account = {"DB_HOST": "h", "DB_PORT": "1", "DB_USER": "keystone", "DB_PASSWORD": "pw"}
    return subprocess.run(
        [sys.executable, "once.py", step, *commands], capture_output=True, text=True, check=False,
        cwd=folder, env={**os.environ, "PYTHONPATH": str(folder), **account, **more},
    )  # fmt: skip


def done(folder: Path) -> str:
    return (folder / "done").read_text()


def test_the_commands_run_once_for_a_step_and_in_their_order(folder: Path) -> None:
    for step in ("one", "one", "two"):
        assert once(folder, step, "printf a >> done", "printf b >> done").returncode == 0
    assert done(folder) == "abab"


def test_another_value_is_another_step_and_is_not_kept(folder: Path) -> None:
    for value in ("first", "first", "second", "first"):
        assert once(folder, "one", "printf a >> done", ONCE_FOR=value).returncode == 0
    assert done(folder) == "aaa"
    marks = (folder / "marks").read_text()
    assert "first" not in marks
    assert all(len(mark) <= 64 for mark in marks.splitlines())


def test_a_step_that_failed_is_done_again(folder: Path) -> None:
    assert once(folder, "one", "printf a >> done", "exit 3").returncode != 0
    assert once(folder, "one", "printf a >> done").returncode == 0
    assert done(folder) == "aa"


def test_databases_that_the_commands_need_are_there_before_them(folder: Path) -> None:
    made = once(folder, "one", "printf a >> done", DB_MORE="keystone-one keystone-two")
    assert made.returncode == 0
    assert done(folder) == "`keystone-one``keystone-two`a"


def test_while_another_one_holds_the_lock_nothing_runs(folder: Path) -> None:
    held = once(folder, "one", "printf a >> done", HELD="yes")
    assert held.returncode != 0
    assert "holds the lock bob_once_keystone" in held.stderr
    assert not (folder / "done").exists()


def test_what_the_first_attempt_has_left_is_removed_and_nothing_else(folder: Path) -> None:
    """Half a table is never completed; a table of somebody who uses the database is his."""
    make = "test ! -e half; touch half; test -e ready; echo $AGAIN. >> done"
    assert once(folder, "one", make).returncode != 0
    (folder / "ready").touch()
    assert once(folder, "one", make).returncode == 0
    assert done(folder) == "yes.\n"
    assert once(folder, "two", make).returncode != 0
    assert (folder / "half").exists()


def test_what_is_complete_stays_though_nobody_could_note_it(folder: Path) -> None:
    assert once(folder, "one", "touch half", LOST="one").returncode != 0
    assert once(folder, "one", "test -e half").returncode == 0
    assert once(folder, "two", "test -e half").returncode == 0
