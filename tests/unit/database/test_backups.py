"""When a backup is due, who makes it, who keeps it, and what the robot does of its own accord."""

from __future__ import annotations

from dataclasses import replace

import pytest

from bob.database.backups import choose, name_of, time_of, told
from bob.database.duties.backups import DUTY
from bob.errors import PreflightRefused
from bob.operations.duty import Do, Say, Submit
from bob.state.backups import HOUR, Backup, Backups
from bob.state.view import ClusterView
from galera_bootstrap.facts import Data, NodeFacts, Server
from tests.unit.database.test_database_state import MEMBERS, RUNS, WELL, WRITER, made
from tests.unit.services.service_world import World

DAY = Backups(every=24, kept=7, since=1000 * HOUR)
ALL = frozenset({"n1", "n2", "n3", "n4"})


def backup(node: str, hours: float) -> Backup:
    return Backup(id=f"2026{hours:.0f}", node=node, made=hours * HOUR)


def test_when_one_is_due() -> None:
    assert not DAY.due(1000.5 * HOUR)
    assert DAY.due(1001 * HOUR)
    later = DAY.model_copy(update={"backups": (backup("n1", 1001),)})
    assert [later.due(hours * HOUR) for hours in (1024, 1025)] == [False, True]
    assert [later.late(hours * HOUR) for hours in (1049, 1050)] == [False, True]
    assert [DAY.late(hours * HOUR) for hours in (1048, 1049)] == [False, True]
    never = later.model_copy(update={"every": 0})
    assert not never.due(1e9) and not never.late(1e9)


def test_neither_end_is_the_one_that_takes_writes() -> None:
    assert choose(WELL, ALL, DAY) == ("n2", "n3")
    spread = DAY.model_copy(update={"backups": (backup("n3", 1001),)})
    assert choose(WELL, ALL, spread) == ("n3", "n2")
    assert choose(WELL, {"n1", "n3"}, DAY) == ("n3", "n1")
    assert choose(WELL, {"n1"}, DAY) == ("n1", "n1"), "better than none"


def test_a_single_database_is_kept_elsewhere() -> None:
    alone = made(n1=replace(WRITER, group=("n1",)))
    alone = replace(alone, now=replace(alone.now, members=("n1",)))
    assert choose(alone, ALL, DAY) == ("n1", "n2")


def test_there_may_be_no_such_node() -> None:
    full = {name: replace(RUNS, free=1 << 30) for name in MEMBERS}
    with pytest.raises(PreflightRefused, match="no node has enough disk space"):
        choose(made(**full), ALL, DAY)
    with pytest.raises(PreflightRefused, match="no database server"):
        choose(made(n1=NodeFacts(Server.DOWN, Data.EMPTY)), ALL, DAY)


def test_names_are_times() -> None:
    name = name_of("01KAKQ8ZJ0V5T1B7N3M9XW2C4D")
    assert name == "20251121-172700"
    assert told(name) == "2025-11-21 17:27 UTC"
    assert time_of(name) == 1763746020


def test_a_backup_is_found_by_the_beginning_of_its_name() -> None:
    known = DAY.model_copy(update={"backups": (backup("n1", 1001), backup("n2", 1025))})
    found = [known.find(text) for text in ("last", "20261001", "2026")]
    assert [each and each.node for each in found] == ["n2", "n1", None]
    assert DAY.find("last") is None


def view(record: Backups | None, hours: float, **more: object) -> ClusterView:
    kept = {"mariadb": record.model_dump_json().encode()} if record else {}
    return replace(
        World().view(), services={"mariadb": {"count": 3}}, backups=kept, now=hours * HOUR, **more
    )  # type: ignore[arg-type]


def test_the_robot_makes_one_when_it_is_time() -> None:
    first, second = DUTY.decide(view(DAY, 1002), 0.0, {})
    assert isinstance(first, Do), "what is settled is noted now and then"
    assert isinstance(second, Submit) and second.request.kind == "db-backup"
    memory: dict[str, object] = {}
    DUTY.decide(view(DAY, 1000), 0.0, memory)
    assert DUTY.decide(view(DAY, 1000), 1.0, memory) == ()
    assert DUTY.decide(view(DAY, 1002, held={"backup/mariadb": "x"}), 1.0, memory) == ()
    assert len(DUTY.decide(view(DAY, 1000, generations={"mariadb": 2}), 1.0, memory)) == 1
    assert DUTY.decide(replace(view(DAY, 1002), services={}), 0.0, {}) == ()
    damaged = replace(view(None, 0), backups={"mariadb": b"{"})
    assert isinstance(DUTY.decide(damaged, 0.0, {})[0], Say)
