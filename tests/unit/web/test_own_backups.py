"""Members restore their own VMs, and see no other backup."""

import pytest
from ulid import ULID

from bob.backups import records
from bob.backups.catalog import Backup
from bob.state.cluster_records import ClusterRecords
from tests.web import Script


@pytest.fixture
def deleted(fleet, vm):
    """The action's fields for the backup of a deleted VM of the project alpha."""
    backup = Backup(id=str(ULID()), kind="vm", subject="gone", name="lost", project=vm["tenant_id"])
    cluster = ClusterRecords(fleet.consul)
    records.update(cluster, "nas", url="sftp://backup@nas/secret")
    records.publish(cluster, "nas", "gone", [backup])
    fleet.seen.routines[records.scope("nas")] = {"url": "sftp://backup@nas/secret"}
    return {"target": "nas", "subject": "gone", "backup": backup.id}


def test_a_member_finds_and_restores_a_deleted_vm(deleted, alpha):
    found = alpha.until("/backups", lambda data, _: data["backups"])
    files = f"/backups/gone/{deleted['backup']}/files"

    assert ([each["name"] for each in found["backups"]], found["targets"]) == (["lost"], [])
    assert "secret" not in alpha.ask("GET", "/backups").text
    assert not alpha.until(files, lambda data, _: data["directory"])["directory"]["open"]
    assert "This backup is closed" in alpha.ask("GET", files).text
    assert "has been deleted" in alpha.act("restore", 400, disk="vdb", **deleted)["error"]
    assert alpha.get(f"/tasks/{alpha.act('restore', **deleted)['task']}")["title"] == "Restore lost"


def test_another_project_reaches_nothing_of_it(deleted, place):
    beta, own = Script(*place, user="beta", password="beta"), f"/backups/gone/{deleted['backup']}"

    assert beta.get("/backups")["backups"] == []
    for path in ("/backups/gone", f"{own}/files", f"{own}/download"):
        beta.json("GET", path, 404)
    for action in ("restore", "open-backup"):
        beta.act(action, 404, **deleted)
