"""Backups as operations: who does what in which order, and what an interruption leaves."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pytest

from bob.database import work
from bob.database.duties.backups import note
from bob.database.operations import db_backup, db_restore
from bob.database.state import RECORDS
from bob.database.work import Part
from bob.errors import GuardRefused, Permanent, PreflightRefused, Temporary
from bob.operations.record import Request, State
from bob.services.jobs import definition, draft, register
from bob.services.specs import RecordedSpec, ServiceSpec
from bob.state import backups
from bob.state.backups import Backups
from galera_bootstrap.facts import History, NodeFacts, Position, dump, load_history
from tests.unit.database.test_database_state import HISTORY, MEMBERS, RUNS, WRITER
from tests.unit.services.service_world import IMAGE, World

ID = "01KAKQ8ZJ0V5T1B7N3M9XW2C4D"
NAME = "20251121-172700"
NEW = "33333333-0000-0000-0000-000000000000"
BACKUP = Request("db-backup", "mariadb")
RESTORE = Request("db-restore", "mariadb", {"backup": NAME, "node": "n3"}, ("data-loss",))


class Site(World):
    """`done` are the words of the parts that were carried out, with their nodes."""

    def __init__(self) -> None:
        super().__init__()
        self.done: list[str] = []
        self.stopped_during: dict[str, bool] = {}
        self.fails: dict[str, Exception] = {}

    def say(self, **nodes: NodeFacts) -> None:
        for name, node in nodes.items():
            self.consul.kv.put(f"{RECORDS}nodes/{name}", dump(node))

    def carry_out_parts(self, parts: Sequence[Part]) -> dict[str, dict[str, Any]]:
        word = parts[-1].does
        self.done.append(f"{word} {', '.join(part.node for part in parts)}")
        self.stopped_during[word] = bool((self.nomad.jobs.get("mariadb") or {}).get("Stop"))
        if word in self.fails:
            raise self.fails.pop(word)
        if word == "swap":  # they begin with it as soon as Nomad starts them
            place = Position(NEW, 2)
            self.say(
                n1=replace(RUNS, position=place), n2=replace(RUNS, position=place),
                n3=replace(WRITER, position=place),
            )  # fmt: skip
        told = {"bytes": 7, "tables": 3, "label": {"node": "n2"}, "cluster": NEW, "number": 1}
        return {part.does: {**told, "node": part.node} for part in parts}


@pytest.fixture
def site(monkeypatch: pytest.MonkeyPatch) -> Site:
    made = Site()
    monkeypatch.setattr(
        work.Work,
        "carry_out",
        lambda self, parts, deadline, say: made.carry_out_parts(parts),
    )
    spec = ServiceSpec(
        count=3, image=IMAGE, nodes=MEMBERS, definition=definition(made.catalogue, "mariadb", IMAGE)
    )
    version = register(made.nomad, draft(made.nomad, made.catalogue, "mariadb", spec))
    recorded = RecordedSpec(**spec.model_dump(), job_version=version)
    made.consul.kv.put("bob/services/mariadb", recorded.model_dump_json())
    made.consul.kv.put(f"{RECORDS}history", dump(HISTORY))
    made.say(n1=WRITER, n2=RUNS, n3=RUNS)
    return made


def known(site: Site) -> Backups:
    return backups.read(site.consul, "mariadb")


def test_a_backup_is_noted_when_a_server_has_run_with_it(site: Site) -> None:
    site.fails["keep"] = Temporary("n3 was lost")
    assert site.carry_out(db_backup.KIND, BACKUP, ID).state is State.DONE
    assert site.done == ["keep n2, n3", "keep n2, n3"]
    (made,) = known(site).backups
    assert (made.id, made.node, made.source, made.bytes) == (NAME, "n3", "n2", 7)


def test_old_ones_are_forgotten(site: Site) -> None:
    old = [{"id": str(n), "node": "n2", "made": n} for n in range(5)]
    record = Backups.model_validate({"every": 24, "kept": 3, "since": 1, "backups": old})
    site.consul.kv.put("bob/backups/mariadb", record.model_dump_json())
    site.carry_out(db_backup.KIND, BACKUP, ID)
    assert [each.id for each in known(site).backups] == ["3", "4", NAME]


def test_what_left_with_its_node_is_forgotten(site: Site) -> None:
    old = [{"id": "1", "node": "n2", "made": 1}, {"id": "2", "node": "n9", "made": 2}]
    record = Backups.model_validate({"backups": old})
    site.consul.kv.put("bob/backups/mariadb", record.model_dump_json())
    note(site.context(BACKUP, ID))
    assert [each.id for each in known(site).backups] == ["1"]
    assert known(site).since > 0


def test_a_backup_comes_back(site: Site) -> None:
    assert site.carry_out(db_restore.KIND, RESTORE, ID).state is State.DONE
    assert site.done == ["unfold n3", "swap n3", "swap n1, n2"]
    assert site.stopped_during == {"unfold": False, "swap": True}
    assert not (site.nomad.jobs.get("mariadb") or {})["Stop"]
    entry = site.consul.kv.get(f"{RECORDS}history")
    assert entry
    assert load_history(entry.value) == History(
        5, NEW, (0, 3, 5, 10, 1), seed="n3", opened=5, writers=("n3",)
    )
    assert site.spec("mariadb").job_version == (site.nomad.jobs.get("mariadb") or {})["Version"]


def test_nothing_stops_for_a_backup_that_is_no_good(site: Site) -> None:
    site.fails["unfold"] = Permanent("the backup is damaged")
    engine = site.engine(db_restore.KIND, RESTORE, ID)
    with pytest.raises(Permanent, match="damaged"):
        engine.run(ID, site.context(RESTORE, ID))
    assert not (site.nomad.jobs.get("mariadb") or {})["Stop"]


def test_what_was_stopped_starts_again_when_it_is_taken_back(site: Site) -> None:
    site.fails["swap"] = Permanent("the disk is gone")
    engine = site.engine(db_restore.KIND, RESTORE, ID)
    with pytest.raises(Permanent, match="disk"):
        engine.run(ID, site.context(RESTORE, ID))
    assert (site.nomad.jobs.get("mariadb") or {})["Stop"]
    site.done.clear()
    assert engine.abort(ID, site.context(RESTORE, ID)).state is State.ABORTED
    assert site.done == ["back n3", "clear n3"]
    assert not (site.nomad.jobs.get("mariadb") or {})["Stop"]
    entry = site.consul.kv.get(f"{RECORDS}history")
    assert entry and load_history(entry.value) == HISTORY


def test_it_is_refused(site: Site) -> None:
    with pytest.raises(GuardRefused, match="since the backup"):
        site.judge(db_restore.KIND, Request("db-restore", "mariadb", dict(RESTORE.params)))
    site.nomad.nodes.set_eligible(site.nomad.state.nodes()[2].id, False)
    with pytest.raises(PreflightRefused, match="n3 holds the backup"):
        site.carry_out(db_restore.KIND, RESTORE, ID)


def test_the_history_is_written_once() -> None:
    restored = backups.Restored(operation=ID, node="n3", cluster=NEW, number=4)
    begun = db_restore.begun(None, restored)
    assert begun == History(1, NEW, (4,), "n3", opened=1, writers=("n3",))
    assert db_restore.begun(begun, restored) is begun
    assert Position(NEW, 4).known
