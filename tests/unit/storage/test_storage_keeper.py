"""What the robot does for the storage of its own accord."""

from __future__ import annotations

from typing import Any

from bob.operations.duty import Submit
from bob.state.view import LEAVING, ClusterView
from bob.storage.duties.storage import AGAIN_SECONDS, DUTY
from bob.storage.record import Storage
from tests.unit.members.server_views import SERVERS, ZONES, changed, view

EVERYBODY = {name: {"memory": 1, "joined": True} for name in ZONES}


def with_storage(seen: ClusterView, **changes: Any) -> ClusterView:
    mons = dict.fromkeys(SERVERS, "10.0.0.1")
    content = {"founded": True, "mons": mons, "hosts": EVERYBODY, "version": 1, **changes}
    return changed(seen, storage={"ceph": Storage.model_validate(content).model_dump(mode="json")})


def asked(seen: ClusterView, memory: dict[str, Any] | None = None, now: float = 1000.0) -> str:
    found = DUTY.decide(seen, now, {} if memory is None else memory)
    assert all(isinstance(one, Submit) and one.request.kind == "deploy-storage" for one in found)
    return "".join(one.reason for one in found if isinstance(one, Submit))


def test_storage_is_made_when_the_inventory_asks_for_it() -> None:
    assert not asked(view())
    assert asked(view(storage="ceph")) == "the inventory asks for Ceph"
    assert not asked(view(storage="ceph", down=["n5"]))


def test_what_is_as_it_should_be_is_left_alone() -> None:
    assert not asked(with_storage(view(storage="ceph")))


def test_a_monitor_follows_the_server_that_took_the_place_of_a_lost_one() -> None:
    after = with_storage(view(("n1", "n2", "n5"), down=["n3"]))
    assert asked(after) == "n3 is a client with a monitor"
    assert not asked(with_storage(view(down=["n3"])))  # it may still come back


def test_a_new_node_becomes_part_of_it() -> None:
    known = {name: one for name, one in EVERYBODY.items() if name != "n5"}
    assert asked(with_storage(view(), hosts=known)) == "n5 is new"
    began = {**EVERYBODY, "n5": {"memory": 1}}
    assert asked(with_storage(view(), hosts=began)) == "n5 is new", "what was begun is gone on with"
    leaving = with_storage(view(states={"n5": LEAVING}), hosts=known)
    assert not asked(leaving)


def test_what_came_to_nothing_is_not_tried_all_the_time() -> None:
    seen, memory = view(storage="ceph"), {}
    assert asked(seen, memory)
    assert not asked(seen, memory, 1000.0 + AGAIN_SECONDS / 2)
    assert asked(seen, memory, 1000.0 + AGAIN_SECONDS + 1)


def test_it_waits_for_others_that_change_the_servers() -> None:
    assert not asked(view(storage="ceph", held={"servers": "op"}))


def test_a_storage_of_an_earlier_release_is_deployed_again_when_all_hosts_are_there() -> None:
    assert "earlier version" in asked(with_storage(view(), version=0))
    assert not asked(with_storage(view(down=["n5"]), version=0))
