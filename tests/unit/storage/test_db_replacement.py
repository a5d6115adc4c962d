"""The robot replaces an SSD that had the DBs of two OSDs."""

import uuid
from dataclasses import asdict, replace

import pytest

from bob.operations.kind import DATA_LOSS
from bob.operations.record import Request
from bob.storage import db_devices, listing, record
from bob.storage.disks import GB, Disk
from bob.storage.operations.replace_disk import KIND, AwaitNew, Retire
from bob.storage.planning import osd_on
from bob.storage.requests import replace_db
from bob.waiting import Deadline
from tests.unit.storage.ceph_world import StorageWorld


def disk(name, size, **more):
    return Disk(f"/dev/{name}", f"/dev/{name}", size * GB, "empty", identity=name, **more)


HDDS = {
    str(uuid.UUID(int=n)): disk(f"sd{e}", 8000, rotational=True) for n, e in ((8, "b"), (9, "c"))
}


@pytest.fixture
def world(monkeypatch):
    made = StorageWorld(monkeypatch)
    context, own = made.context(Request("deploy-storage", "ceph")), {}
    for number, (key, each) in enumerate(HDDS.items(), 8):
        made.ceph.up[number], made.ceph.uuids[number] = False, key
        own[key] = osd_on("n2", each).model_copy(update={"id": number})
    record.update(context, osds=made.storage.osds | db_devices.assign(own, [disk("lost", 960)], []))
    entries = {"disks": ("empty", "db:/dev/lost")}
    context.records.change_cluster(
        lambda now: now.model_copy(
            update={"nodes": tuple(e.model_copy(update=entries) for e in now.nodes)}
        )
    )
    made.ceph.safe = False
    return made


@pytest.mark.parametrize("size", [240, 960])
def test_each_hdd_is_erased_in_its_turn_and_all_fit_on_the_new_ssd(world, size):
    found = [*HDDS.values(), disk("new", size)]
    rows = [*listing.rows_of("n2", found, world.storage, {})]
    (lost,) = (row for row in rows if row.get("db_of"))
    requests = replace_db(rows, world.storage, lost, "new", ["sdb", "sdc"])
    for key, request in zip(HDDS, requests, strict=True):
        assert [each.name for each in KIND.guards(request, world.view())] == [DATA_LOSS]
        context = world.context(request)
        context.operation = context.operation.model_copy(update={"accepted": (DATA_LOSS,)})
        world.told["disks"], world.tasks[:] = [*map(asdict, found)], []
        for step in (Retire(), AwaitNew()):
            step.apply(context, Deadline(600, world.clock))
        assert [e["uuid"] for *_, args in world.tasks for e in args.get("erase", ())] == [key]
        found[-1] = replace(found[-1], state="db")
    dbs = {e.disk: e.db for e in world.storage.disks_of("n2").values() if e.db}
    assert {hdd: db.disk for hdd, db in dbs.items()} == {
        "/dev/sdb": "/dev/new",
        "/dev/sdc": "/dev/new",
    }
    assert {db.size * 3 <= size * GB for db in dbs.values()} == {True}, "one partition stays spare"
    assert context.records.cluster().node("n2").disks == ("empty", "db:/dev/new")
    assert context.records.cluster().node("n1").disks == ("empty", "db:/dev/lost")
