"""What makes Nova's databases and cells may be interrupted, and run any number of times."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.scripts import install

# As Nova's own: a cell that is made twice is there twice.
NOVA_MANAGE = """\
import sys
from pathlib import Path

def main():
    words, cells = " ".join(sys.argv[1:]), Path("cells")
    with Path("calls").open("a") as calls:
        calls.write(f"{words}\\n")
    if Path("broken").exists() and Path("broken").read_text() == words:
        return 1
    if "list_cells" in words:
        print("| cell0 | 0000 |\\n" + (cells.read_text() if cells.exists() else ""))
    if "create_cell" in words:
        with cells.open("a") as made:
            made.write("| cell1 | 1234 |\\n")
"""


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "nova/cmd").mkdir(parents=True)
    (tmp_path / "nova/cmd/manage.py").write_text(NOVA_MANAGE)
    install("sidecars.openstack.nova_schema", tmp_path / "schema.py")
    return tmp_path


def prepare(folder: Path) -> int:
    environment = {**os.environ, "PYTHONPATH": str(folder)}
    return subprocess.run(
        [sys.executable, "schema.py"], cwd=folder, env=environment, check=False
    ).returncode


def cells(folder: Path) -> int:
    return len((folder / "cells").read_text().splitlines())


def test_there_is_one_cell_however_often_it_runs(folder: Path) -> None:
    assert [prepare(folder) for _ in range(3)] == [0, 0, 0]
    assert cells(folder) == 1


def test_it_goes_on_after_a_step_that_failed(folder: Path) -> None:
    (folder / "broken").write_text("db sync")
    assert prepare(folder) != 0
    assert not (folder / "cells").exists()
    (folder / "broken").unlink()
    assert prepare(folder) == 0
    assert cells(folder) == 1


def test_a_database_that_does_not_answer_is_not_taken_for_one_without_cells(folder: Path) -> None:
    assert prepare(folder) == 0
    (folder / "broken").write_text("cell_v2 list_cells")
    assert prepare(folder) != 0
    assert cells(folder) == 1


def test_no_password_is_kept_in_the_address_of_a_cell(folder: Path) -> None:
    assert prepare(folder) == 0
    made = [c for c in (folder / "calls").read_text().splitlines() if "--database_connection" in c]
    assert len(made) == 2
    assert all("{username}:{password}@" in call for call in made)
