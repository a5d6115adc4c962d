"""What the storage says when a host rests or leaves, or a disk is replaced."""

from __future__ import annotations

from typing import Any

import pytest

from bob.errors import UsageError
from bob.operations.record import Request
from bob.state.view import ClusterView
from bob.storage.disks import GB
from bob.storage.hosts import leaves, rests
from bob.storage.operations.replace_disk import KIND
from bob.storage.record import Osd, Storage
from bob.storage.steps import lacking
from tests.unit.members.server_views import changed, view

USED = "/dev/disk/by-id/ata-OLD"


def cluster(*hosts: str, needed: tuple[str, ...] = (), **fields: Any) -> ClusterView:
    osds = {name: Osd(node=name, disk=USED, size=GB, id=n) for n, name in enumerate(hosts)}
    storage = Storage(founded=True, osds=osds).model_dump(mode="json")
    return changed(view(**fields), storage={"ceph": storage, "report": {"at": 0, "needed": needed}})


def test_a_host_may_rest_unless_the_others_need_its_disks() -> None:
    assert not list(rests(cluster("n1", "n2", "n3"), "n1"))
    (guard,) = rests(cluster("n1", "n2", "n3", needed=("n1", "n2")), "n1")
    assert (guard.name, guard.may_pass) == ("storage", True)
    assert not list(rests(view(), "n1"))


def test_a_host_may_leave_when_enough_others_have_disks() -> None:
    assert not list(leaves(cluster("n1", "n2", "n3", "n4"), "n1"))
    assert not list(leaves(cluster("n1", "n2", "n3"), "n5"))
    (guard,) = leaves(cluster("n1", "n2", "n3"), "n1")
    assert guard.reason.startswith("2 hosts with disks would be left")
    assert not list(leaves(view(), "n1"))


@pytest.mark.parametrize(
    ("osd", "down", "why"),
    [("nobody", (), "Ceph does not use"), ("n2", ("n2",), "is not responding")],
)
def test_only_a_disk_in_use_of_a_living_host_is_replaced(
    osd: str, down: tuple[str, ...], why: str
) -> None:
    request = Request("replace-disk", "n2:sdb", {"osd": osd, "node": "n2", "disk": USED})
    with pytest.raises(UsageError, match=why):
        KIND.check(request, cluster("n1", "n2", "n3", down=down))
    KIND.check(Request("replace-disk", "n2:sdb", {**request.params, "osd": "n2"}), cluster("n2"))


def test_the_old_disk_is_reused_only_when_others_can_take_its_data() -> None:
    params = {"osd": "n2", "node": "n2", "disk": USED, "reuse": True}
    guards = KIND.guards(Request("replace-disk", "n2:sdb", params), cluster("n1", "n2", "n3"))
    assert [guard.name for guard in guards] == ["data-loss"]


def status(*states: str) -> dict[str, Any]:
    groups = [{"state_name": state, "count": 1} for state in states]
    return {"pgmap": {"num_pgs": len(states), "pgs_by_state": groups}}


def test_ready_waits_for_neither_scrub_nor_backfill() -> None:
    assert not lacking(status("active+clean+scrubbing+deep"), new=True)
    assert not lacking(status("active+clean", "active+remapped+backfilling", "active+undersized"))
    assert lacking(status("active+clean", "active+undersized"), new=True)
    assert lacking(status("active+clean", "activating")) == "1 of 2 placement groups are ready"
    assert lacking(status())
