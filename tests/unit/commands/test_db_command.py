"""`bob db`: what is told, exit codes, and who may decide what."""

from __future__ import annotations

import io
import json
from dataclasses import replace
from pathlib import Path

import pytest

from bob.__main__ import run
from bob.database import carrying
from bob.database.operations import db_restore
from bob.database.operations.db_accept import KIND
from bob.database.state import RECORDS
from bob.errors import Temporary
from bob.keys import SERVICES
from bob.operations import kind
from bob.operations.record import State, StepState
from galera_bootstrap.backup import archive
from galera_bootstrap.facts import NodeFacts, dump
from tests.unit.commands.operator_world import World
from tests.unit.database.test_database_state import DOWN, EMPTY, HISTORY, MEMBERS, RUNS, WRITER


@pytest.fixture
def db(world: World, monkeypatch: pytest.MonkeyPatch) -> World:
    monkeypatch.setattr(kind, "kinds", lambda: {"db-accept": KIND})
    world.consul.kv.put(f"{SERVICES}mariadb", json.dumps({"count": 3, "nodes": MEMBERS}))
    world.consul.kv.put(f"{RECORDS}history", dump(HISTORY))
    return world


def say(world: World, **nodes: NodeFacts) -> None:
    for name, node in nodes.items():
        world.consul.kv.put(f"{RECORDS}nodes/{name}", dump(node))


def test_a_database_that_is_well(db: World, capsys: pytest.CaptureFixture[str]) -> None:
    say(db, n1=WRITER, n2=RUNS, n3=RUNS)
    assert run(["db", "status", "-o", "json"]) == 0
    found = json.loads(capsys.readouterr().out)
    assert (found["schema"], found["healthy"], found["writer"]) == ("bob/db/1", True, "n1")
    assert found["sentence"] == "n1 is the writer; any one node may fail."
    assert found["nodes"][1] == {
        "node": "n2", "server": "primary", "holds": "all", "behind": 0, "size": 1 << 30,
        "free": 5 << 30, "does": "run", "why": "the cluster is running",
    }  # fmt: skip
    assert run(["db", "status"]) == 0
    assert "primary, writer" in capsys.readouterr().out


def test_a_node_is_missing(db: World, capsys: pytest.CaptureFixture[str]) -> None:
    two = ("n1", "n2")
    say(db, n1=replace(WRITER, group=two), n2=replace(RUNS, group=two))
    assert run(["db", "status"]) == 9
    out, err = capsys.readouterr()
    assert "If n1 fails, the database stops until n1 is back." in out
    assert "n3 is not reporting" in err


def test_backups_are_told(db: World, capsys: pytest.CaptureFixture[str]) -> None:
    say(db, n1=WRITER, n2=RUNS, n3=RUNS)
    assert run(["db", "backups"]) == 0
    assert "No backups yet." in capsys.readouterr().out
    one = {"id": "20261121-030000", "node": "n3", "source": "n2", "made": 1, "bytes": 2_000_000}
    record = {"every": 24, "kept": 7, "since": 1, "backups": [one]}
    db.consul.kv.put("bob/backups/mariadb", json.dumps(record))
    assert run(["db", "backups"]) == 0
    assert "20261121-030000  2026-11-21 03:00 UTC  n3    n2      2 MB" in capsys.readouterr().out
    assert run(["db", "status"]) == 9, "it is of long ago"
    out, err = capsys.readouterr()
    assert "Last backup: 2026-11-21 03:00 UTC, on n3" in out
    assert "no new backup was made" in err


@pytest.mark.parametrize("name", ["2027", "nothing.backup"])
def test_no_such_backup(db: World, name: str, capsys: pytest.CaptureFixture[str]) -> None:
    say(db, n1=WRITER, n2=RUNS, n3=RUNS)
    assert run(["db", "restore", name, "--accept", "data-loss", "--yes"]) == 2
    assert f"there is no backup {name}" in capsys.readouterr().err


def test_a_file_that_is_no_backup(
    db: World, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    say(db, n1=WRITER, n2=RUNS, n3=RUNS)
    file = tmp_path / "notes.txt"
    file.write_text("buy milk\n")
    assert run(["db", "restore", str(file), "--accept", "data-loss", "--yes"]) == 2
    assert "cannot be used: " in capsys.readouterr().err


def test_a_file_is_sent_though_its_backup_is_on_record(db, tmp_path, monkeypatch, capsys):
    """After a reinstallation the record lists backups that no node has."""

    def bring(nomad, image, file, *_):
        raise Temporary(f"sending {file.name}")

    say(db, n1=WRITER, n2=RUNS, n3=RUNS)
    one = {"id": "20261121-030000", "node": "n3", "source": "n2", "made": 1, "bytes": 1}
    db.consul.kv.put("bob/backups/mariadb", json.dumps({"backups": [one]}))
    monkeypatch.setattr(kind, "kinds", lambda: {"db-restore": db_restore.KIND})
    monkeypatch.setattr(carrying, "bring", bring)
    monkeypatch.setattr(db_restore, "deployed", lambda *_: None)
    spec = {"count": 3, "nodes": MEMBERS, "image": "mariadb"}
    db.consul.kv.put(f"{SERVICES}mariadb", json.dumps(spec))
    file = tmp_path / "copy"
    with file.open("wb") as sink:
        label = {"service": "mariadb", "backup": one["id"]}
        archive.write(label, io.BytesIO(b"rows"), sink, lambda: None)
    assert run(["db", "restore", str(file), "--accept", "data-loss", "--yes"]) == 1
    assert "sending copy" in capsys.readouterr().err


def test_everything_is_explained(db: World, capsys: pytest.CaptureFixture[str]) -> None:
    say(db, n2=DOWN, n3=replace(DOWN, note="the server exited with status 1"))
    assert run(["db", "explain", "-o", "json"]) == 0
    found = json.loads(capsys.readouterr().out)
    assert found["silent"] == ["n1"]
    assert found["nodes"]["n2"]["position"]["number"] == 70
    assert found["decisions"]["n2"] == {
        "do": "wait", "why": "n1 may have newer data and is not reporting", "after": 0.0,
    }  # fmt: skip
    assert run(["db", "explain"]) == 0
    assert "the server exited with status 1" in capsys.readouterr().out


def test_a_person_decides(db: World, capsys: pytest.CaptureFixture[str]) -> None:
    say(db, n2=DOWN, n3=DOWN)
    assert run(["db", "accept", "n2", "--yes"]) == 6
    assert "--accept data-loss" in capsys.readouterr().err
    assert db.store.list() == []
    db.robot += [db.change(State.DONE, record=StepState.DONE, begin=StepState.DONE)]
    assert run(["db", "accept", "n2", "--accept", "data-loss", "--yes"]) == 0
    recorded = db.latest()
    assert (recorded.kind, recorded.target, recorded.accepted) == (
        "db-accept", "n2", ("data-loss",)
    )  # fmt: skip
    assert "@" in recorded.requested_by


def test_an_empty_database_is_another_question(
    db: World, capsys: pytest.CaptureFixture[str]
) -> None:
    say(db, n1=EMPTY, n2=EMPTY, n3=EMPTY)
    assert run(["db", "accept", "n2", "--yes"]) == 6
    assert "the cloud would start empty" in capsys.readouterr().err
    db.robot += [db.change(State.DONE, record=StepState.DONE, begin=StepState.DONE)]
    assert run(["db", "accept", "n2", "--accept", "data-loss", "--yes"]) == 0
    assert db.latest().params == {"empty": True}


def test_nobody_has_to_decide(db: World, capsys: pytest.CaptureFixture[str]) -> None:
    say(db, n1=WRITER, n2=RUNS, n3=RUNS)
    assert run(["db", "accept", "n2", "--accept", "data-loss", "--yes"]) == 3
    assert "no decision is needed" in capsys.readouterr().err
    assert run(["db", "accept", "n9", "--accept", "data-loss", "--yes"]) == 2


def test_a_backup_of_the_cluster_names_what_it_does_not_hold(
    db: World, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    from bob.upkeep.backup import run as backing_up

    def back_up(context: object, file: Path, key: bytes, say: object) -> int:
        return 2_000_000

    monkeypatch.setattr(backing_up, "back_up", back_up)
    for name in ("haproxy", "rabbitmq"):
        db.consul.kv.put(f"{SERVICES}{name}", "{}")
    word = tmp_path / "word"
    word.write_text("a long passphrase\n")
    word.chmod(0o600)
    asked = ["backup", str(tmp_path / "one"), "--passphrase-file", str(word)]
    assert run(asked) == 0
    said = capsys.readouterr().out
    assert "Not included: the data of mariadb, rabbitmq. For the database: bob db backup" in said
    assert run([*asked, "-o", "json"]) == 0
    assert json.loads(capsys.readouterr().out)["left_out"] == ["mariadb", "rabbitmq"]
