"""Programs come to an end, one way or another, and tell why."""

from __future__ import annotations

from pathlib import Path

import pytest

from bob.errors import DeadlinePassed, Permanent
from bob.machine.programs import Ended, NoProgram, attempt, end, run, start
from bob.waiting import wait_for


def test_a_program_reads_text_and_its_two_streams_are_told_apart() -> None:
    assert run("sh", "-c", "cat; echo no >&2", text="in") == "in"
    assert attempt("sh", "-c", "echo a; echo b >&2; exit 3") == Ended(3, "a\n", "b\n")
    assert attempt("sh", "-c", "echo a; echo b >&2", one_stream=True) == Ended(0, "a\nb\n", "")


def test_a_failure_tells_what_the_program_said() -> None:
    with pytest.raises(Permanent, match="exited with status 3: it is broken") as error:
        run("sh", "-c", "echo it is broken >&2; exit 3", cure="Mend it.")
    assert error.value.cure == "Mend it."
    assert run("sh", "-c", "echo half; exit 3", check=False) == "half\n"


def test_a_program_that_is_missing_is_named() -> None:
    with pytest.raises(NoProgram, match="command not found: nonesuch"):
        run("nonesuch")


def test_who_is_late_ends_with_all_that_it_started(tmp_path: Path) -> None:
    child = start(["sh", "-c", "sleep 600 & echo $! > pid; wait"], cwd=tmp_path)
    told = tmp_path / "pid"
    wait_for(lambda: told.exists() and told.read_text(), what="it has started", deadline=60)
    assert end(child, 0.01) is None
    stat = Path(f"/proc/{told.read_text().strip()}/stat")
    wait_for(
        lambda: not stat.exists() or stat.read_text().rpartition(")")[2].split()[0] == "Z",
        what="its child has ended", deadline=60,
    )  # fmt: skip
    with pytest.raises(DeadlinePassed, match="sleep 600"):
        attempt("sleep", "600", seconds=0.01)
