"""What the keeper of the quorum requests, picture by picture."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

import pytest

from bob.clients.api import Quorum
from bob.members.duties.quorum import DUTY
from bob.operations.duty import Memory, Say, Submit
from bob.state.view import ClusterView
from tests.unit.members.server_views import ZONES, changed, cut_off, quorum, view

FOUR = ("n1", "n2", "n3", "n4")
CROWDED = {**ZONES, "n2": "a"}
LONG = 1000.0


def after(found: ClusterView, seconds: float = LONG) -> tuple[list[str], list[str]]:
    """What is wished and said when the same was seen for so long."""
    memory: Memory = {}
    DUTY.decide(found, 0.0, memory)
    return told(DUTY.decide(found, seconds, memory))


def told(actions: Iterable[object]) -> tuple[list[str], list[str]]:
    actions = tuple(actions)
    specs = [
        " ".join([a.request.kind, a.request.target, *map(str, a.request.params.values())])
        for a in actions if isinstance(a, Submit)
    ]  # fmt: skip
    return specs, [action.text for action in actions if isinstance(action, Say)]


@pytest.mark.parametrize(
    ("found", "spec"),
    [
        (view(), None),
        (view(["n1", "n2"]), "promote n3"),
        (view(["n1"]), "promote n2"),
        (view(servers=5), "promote n4"),
        (view(five_servers_from=5), "promote n4"),
        (view(down=["n3"]), "replace-server n3 n4"),
        (view(down=["n1"]), "replace-server n1 n4"),
        (view(down=["n2"]), "replace-server n2 n5"),
        (view(down=["n3", "n4"]), "replace-server n3 n5"),
        (view(down=["n3", "n4", "n5"]), None),
        (view(["n1", "n2", "n4"], runs=FOUR), "demote n3"),  # it was replaced, and came back
        (cut_off(view(["n1", "n2", "n4"], runs=FOUR), "n3", quorum(["n1", "n2", "n4"])), None),
        (view(["n1", "n2", "n4"], runs=FOUR, down=["n2"]), "replace-server n2 n3"),
        (view(runs=["n1", "n2"]), "promote n3"),  # it runs as a client
        (view(FOUR), "demote n4"),
        (view(FOUR, raft=quorum(FOUR, leader="n4")), "demote n1"),  # never the leader
        (view(FOUR, raft=quorum(FOUR, leader="n2"), newest="n4"), "demote n1"),  # not the new one
        (view(FOUR, raft=quorum(FOUR, leader="n1"), newest="n4"), "demote n1"),  # not even then
        (view(FOUR, down=["n3"]), "demote n3"),
        (view(["n1", "n2", "n5"], zones=CROWDED), "replace-server n2 n3"),
        (view(["n1", "n2", "n5"], zones=CROWDED, down=["n3"]), None),
        (view(servers=1, single_server="accept-no-redundancy"), "demote n2"),
    ],
)
def test_one_change_at_a_time(found: ClusterView, spec: str | None) -> None:
    assert after(found)[0] == ([spec] if spec else [])


@pytest.mark.parametrize(
    ("found", "words"),
    [
        (changed(view(["n1", "n2"]), nomad=Quorum()), "Nomad has no leader"),
        (changed(view(["n1", "n2"]), nomad_known=False), "Nomad is not responding"),
        (changed(view(["n1", "n2"]), members={}), "mgmt is not responding"),
        (view(["n1", "n2"], down=["n2"]), "1 healthy servers of 2"),
    ],
)
def test_what_cannot_be_judged_is_left_as_it_is(found: ClusterView, words: str) -> None:
    specs, said = after(found)
    assert not specs
    assert words in said[0]


@pytest.mark.parametrize("scope", ["servers", "cluster"])
def test_nothing_beside_another_change(scope: str) -> None:
    assert after(view(["n1", "n2"], held={scope: "01OP"})) == ([], [])


def test_a_lost_server_has_its_grace() -> None:
    found = view(down=["n3"], server_grace=60)
    assert after(found, 59) == (
        [],
        ["server n3 has been down on mgmt for 59 s; replaced after 60 s"],
    )
    assert after(found, 60)[0] == ["replace-server n3 n4"]


def test_a_server_that_reboots_for_an_update_has_time_to_boot() -> None:
    found = replace(view(down=["n3"], server_grace=60), held={"hosts": "1"})
    assert after(found, 60)[0] == ["replace-server n3 n4"]
    drained = found.specs["n3"].model_copy(update={"state": "maintenance"})
    found = replace(found, specs={**found.specs, "n3": drained})
    assert (after(found, 600)[0], after(found, 1200)[0]) == ([], ["replace-server n3 n4"])


def test_nobody_is_left_to_replace_it() -> None:
    specs, said = after(view(down=["n3", "n4", "n5"]))
    assert not specs
    assert "no other node can replace it" in said[0]


def test_a_server_that_comes_and_goes_is_lost() -> None:
    memory: Memory = {}
    seen = [told(DUTY.decide(view(down=["n3"] if t % 10 < 5 else []), float(t), memory))[0]
            for t in range(140)]  # fmt: skip
    assert ["replace-server n3 n4"] in seen
    assert all(not specs for specs in seen[:120])


def test_a_server_that_came_back_has_all_its_grace_again() -> None:
    memory: Memory = {}
    for moment, down in ((0, ["n3"]), (100, ["n3"]), (101, []), (112, []), (113, ["n3"])):
        DUTY.decide(view(down=down), float(moment), memory)
    assert told(DUTY.decide(view(down=["n3"]), 130.0, memory))[0] == []
    assert told(DUTY.decide(view(down=["n3"]), 233.0, memory))[0] == ["replace-server n3 n4"]


def test_a_change_of_the_leader_is_waited_out() -> None:
    memory: Memory = {}
    DUTY.decide(view(["n1", "n2"]), 0.0, memory)
    other = view(["n1", "n2"], raft=quorum(["n1", "n2"], leader="n2"))
    assert told(DUTY.decide(other, 20.0, memory))[0] == []
    assert told(DUTY.decide(other, 29.0, memory))[0] == []
    assert told(DUTY.decide(other, 30.0, memory))[0] == ["promote n3"]


def test_a_client_that_could_not_become_a_server_comes_last_for_an_hour() -> None:
    memory: Memory = {}

    def desired(found: ClusterView, now: float) -> list[str]:
        return told(DUTY.decide(found, now, memory))[0]

    lost, busy = view(down=["n3"]), view(down=["n3"], held={"servers": "01OP"})
    desired(lost, 0.0)
    assert desired(lost, 200.0) == ["replace-server n3 n4"]
    desired(busy, 202.0)
    assert desired(lost, 700.0) == ["replace-server n3 n5"]
    desired(busy, 702.0)
    assert desired(lost, 1300.0) == ["replace-server n3 n4"]  # nobody else is left
    assert desired(lost, 4400.0) == ["replace-server n3 n4"]
    assert desired(view(down=["n3", "n4"]), 4500.0) == ["replace-server n3 n5"]


def test_who_became_a_server_and_is_none_any_more_may_be_one_again() -> None:
    memory: Memory = {}
    for found, now in (
        (view(["n1", "n2"]), 0.0),
        (view(["n1", "n2"]), 100.0),
        (view(["n1", "n2", "n3"], held={"servers": "01OP"}), 102.0),
        (view(["n1", "n2", "n3"]), 200.0),
        (view(["n1", "n2"]), 300.0),
    ):
        DUTY.decide(found, now, memory)
    assert told(DUTY.decide(view(["n1", "n2"]), 320.0, memory))[0] == ["promote n3"]
