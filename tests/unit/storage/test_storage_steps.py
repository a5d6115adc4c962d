"""Hosts that rest, hosts that leave, disks that are replaced: what is asked of Ceph, and when."""

from __future__ import annotations

from dataclasses import asdict, replace
from typing import Any, cast

import pytest

from bob.members.operations.maintain import KIND as MAINTAIN
from bob.operations.duty import Do
from bob.operations.record import Request
from bob.services.catalogue.render import given
from bob.storage import osds
from bob.storage.disks import GB, Disk
from bob.storage.duties import osds as osd_duty
from bob.storage.duties import reserve
from bob.storage.files import CAPS, CLIENTS, TUNED
from bob.storage.hosts import GiveBack
from bob.storage.monitors import Monitors
from bob.storage.operations.make_room import KIND as MAKE_ROOM
from bob.storage.operations.purge_osds import Purge
from bob.storage.operations.replace_disk import KIND as REPLACE
from bob.storage.pools import untuned
from bob.storage.record import Db, change
from bob.storage.report import FULL, RESERVE
from bob.storage.sensing import look
from bob.storage.steps import Capabilities, Clients
from bob.waiting import Deadline
from tests.unit.storage.ceph_world import UUIDS, StorageWorld


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> StorageWorld:
    return StorageWorld(monkeypatch)


def test_maintenance_waits_until_the_disks_are_not_needed(world: StorageWorld) -> None:
    world.carry_out(MAINTAIN, Request("maintain", "n4", {"deadline": 60}), "op1")
    assert world.ceph.flags == {"n4": ["noout"]}
    assert world.ceph.said.count("osd ok-to-stop") == 3
    world.carry_out(MAINTAIN, Request("maintain", "n4", {"off": True}), "op2")
    assert not world.ceph.flags


def test_a_client_from_an_older_release_gets_the_current_caps(world: StorageWorld) -> None:
    world.ceph.caps["client.nova"]["osd"] = "profile rbd-read-only pool=images"
    context, step = world.context(Request("deploy-storage", "ceph")), Capabilities()
    assert step.probe(context).need.value == "needed"
    step.apply(context, Deadline(600, world.clock))
    assert world.ceph.caps == CAPS
    assert world.ceph.said.count("auth caps") == 1
    assert step.probe(context).need.value == "done"


def test_a_host_that_leaves_is_emptied_first_and_then_forgotten(world: StorageWorld) -> None:
    context, step = world.context(Request("remove-node", "n3")), GiveBack()
    step.apply(context, Deadline(600, world.clock))
    said = world.ceph.said
    last_question = len(said) - said[::-1].index("osd safe-to-destroy")
    assert said.index("osd out") < last_question < said.index("osd purge-actual")
    assert said.count("mon remove") == 2, "the first one had no effect"
    assert ("n3", "ceph", {"remove": ["mon", "mgr"]}) in world.tasks
    assert world.osd_tasks() == ["stop", "erase", "remove"]
    assert world.ceph.mons == ["n1", "n2"]
    assert UUIDS["n3"] not in world.storage.osds
    assert "n3" not in {*world.storage.mons, *world.storage.hosts}
    assert step.probe(context).need.value == "done"


@pytest.mark.parametrize("kind", ["remove-node", "replace-disk"])
def test_a_drained_disk_is_erased_though_its_stop_leaves_groups_unclean(
    world: StorageWorld, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    retire = osds.retire

    def unclean(*args: Any, **more: Any) -> None:
        retire(*args, **more)
        world.ceph.safe = False

    monkeypatch.setattr(osds, "retire", unclean)
    if kind == "remove-node":
        GiveBack().apply(world.context(Request(kind, "n2")), Deadline(600, world.clock))
    else:
        params = {"osd": UUIDS["n2"], "node": "n2", "disk": "file:10GB", "by": ""}
        world.carry_out(REPLACE, Request(kind, "n2:osd.1", params))
    assert "erase" in world.osd_tasks()
    assert not world.storage.retired


def test_a_monitor_that_comes_back_begins_anew(world: StorageWorld) -> None:
    """What its host kept remembers that it was removed: it would end at once."""
    world.ceph.mons.remove("n3")
    Monitors().apply(world.context(Request("deploy-storage", "ceph")), Deadline(60, world.clock))
    (task,) = [args for node, _, args in world.tasks if node == "n3"]
    assert task["remove"] == ["mon"]
    assert sorted(world.ceph.mons) == ["n1", "n2", "n3"]


def test_a_disk_is_replaced_by_the_next_one(world: StorageWorld) -> None:
    params = {"osd": UUIDS["n2"], "node": "n2", "disk": "file:10GB", "by": ""}
    world.carry_out(REPLACE, Request("replace-disk", "n2:osd.1", params))
    (new,) = world.storage.disks_of("n2")
    assert new != UUIDS["n2"]
    assert world.storage.osds[new].id == 4
    assert 1 not in world.ceph.up


def test_a_dead_disk_is_neither_erased_nor_purged_before_that_is_safe(world: StorageWorld) -> None:
    world.ceph.up[1], world.ceph.safe, world.ceph.busy = False, False, 0
    params = {"osd": UUIDS["n2"], "node": "n2", "disk": "file:10GB", "by": ""}
    world.carry_out(REPLACE, Request("replace-disk", "n2:osd.1", params))
    assert 1 in world.ceph.up
    assert [*world.storage.retired] == [UUIDS["n2"]]
    assert not osd_duty.DUTY.decide(reported(world), 0.0, {})
    world.ceph.safe = True
    (action,) = osd_duty.DUTY.decide(reported(world), 0.0, {})
    Purge().apply(world.context(action.request), Deadline(60, world.clock))
    assert (1 in world.ceph.up, world.storage.retired) == (False, {})
    assert "erase" not in world.osd_tasks()


@pytest.mark.parametrize(("ssd_gb", "fits"), [(150, True), (100, False)])
def test_a_blank_hdd_gets_a_new_db_only_if_that_fits(world, ssd_gb, fits):
    context, old = world.context(Request("deploy-storage", "ceph")), UUIDS["n2"]
    db = Db(disk="/dev/ssd", identity="ssd", size=60 * GB)
    hdd = world.storage.osds[old].model_copy(update={"db": db})
    change(context, lambda now: now.model_copy(update={"osds": {**now.osds, old: hdd}}))
    world.told["disks"] = [asdict(Disk(db.disk, db.disk, ssd_gb * GB, "db", identity="ssd"))]
    osds.StartOsds()._replace(context, [old], Deadline(60, world.clock))
    (new,) = world.storage.disks_of("n2").values()
    assert (bool(new.db), world.storage.retired[old].db) == (fits, db)


def reported(world: StorageWorld, **changes: Any) -> Any:
    seen = look(cast("Any", world.ceph), world.storage, 0.0).model_copy(update=changes)
    return replace(world.view(), storage={**world.view().storage, "report": seen.model_dump()})


def test_an_upgrade_is_finalised_when_all_osds_are_up(world: StorageWorld) -> None:
    said = "all OSDs are running reef or later but require_osd_release < reef"
    checks = {"OSD_UPGRADE_FINISHED": said}
    (action,) = osd_duty.DUTY.decide(reported(world, checks=checks), 0.0, {})
    assert action.title == "require Ceph reef of all OSDs"
    world.ceph.up[2] = False
    assert not osd_duty.DUTY.decide(reported(world, checks=checks), 0.0, {})


def test_the_reserve_is_open_until_there_is_room(world: StorageWorld) -> None:
    world.carry_out(MAKE_ROOM, Request("make-room", "ceph"))
    assert world.ceph.limit == RESERVE

    def closes(used: float, *, opened: bool = True) -> bool:
        disk = {"id": 0, "node": "n1", "up": True, "taken": True, "size": 100, "used": used}
        report = {"at": 0.0, "disks": [disk], "reserve_open": opened}
        view = replace(world.view(), storage={"report": report})
        actions = reserve.DUTY.decide(view, 0.0, {})
        for action in actions:
            assert isinstance(action, Do)
            action.act(cast("Any", world.context(Request("make-room", "ceph"))))
        return bool(actions)

    assert not closes(91)
    assert not closes(50, opened=False)
    assert closes(89)
    assert world.ceph.limit == FULL


def test_settings_that_are_missing_are_set_and_those_of_people_stay() -> None:
    found = [
        {
            "section": who,
            "name": name,
            "value": str(value),
        }
        for who, settings in TUNED.items()
        for name, value in settings.items()
    ]
    assert not untuned(found)
    assert untuned(found[1:])
    assert not untuned([{**found[0], "value": "20"}, *found[1:]]), "somebody has chosen that"


def test_services_learn_where_their_disks_are(world: StorageWorld) -> None:
    context, step = world.context(Request("deploy-storage", "ceph")), Clients()
    step.apply(context, Deadline(60, world.clock))
    assert step.probe(context).need.value == "done"
    texts = {name: world.nomad.variables.get(given(name)).items["ceph"] for name in CLIENTS}
    assert set(texts) == {"glance", "cinder", "compute"}
    assert texts["cinder"] == texts["compute"], "virtual machines could not open their volumes"
    assert texts["glance"] != texts["compute"]
    assert all(world.storage.fsid in text for text in texts.values())
    mons = {name: address for name, address in world.storage.mons.items() if name != "n3"}
    change(context, lambda now: now.model_copy(update={"mons": mons}))
    assert step.probe(context).need.value == "needed"
