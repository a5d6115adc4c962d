"""What each node of RabbitMQ does, whoever else is there: nobody waits for ever, and nobody begins
beside the others."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from sidecars.rabbitmq.decide import (
    Do,
    History,
    Node,
    Phase,
    Situation,
    decide,
    dump,
    load_history,
    load_node,
    written,
)

A, B, C, D, E = (f"rabbit@10.0.0.{number}" for number in range(1, 6))
ALL = (A, B, C)
EMPTY = Node(Phase.EMPTY)
STOPPED, STARTING, WAITING = (
    Node(phase, ALL, epoch=3) for phase in (Phase.STOPPED, Phase.STARTING, Phase.WAITING)
)
NOTED = History(3, ALL)


def runs(*there: str, members: tuple[str, ...] = ALL, **more: object) -> Node:
    return replace(Node(Phase.RUNNING, members, there, epoch=3), **more)


def now(history: History = NOTED, places: tuple[str, ...] = ALL, beginner: str = "",
        count: int = 3, **nodes: Node) -> Situation:  # fmt: skip
    named = {{"a": A, "b": B, "c": C, "d": D, "e": E}[name]: node for name, node in nodes.items()}
    return Situation(named, history, count, places, beginner)


FIRST = History()

TORN = replace(STOPPED, failed_starts=3)

CASES = {
    "torn data is put aside": (A, now(a=TORN, b=WAITING, c=WAITING), Do.ASIDE),
    "not while a member with the same is off": (A, now(a=TORN, b=WAITING), Do.START),
    "a queue has no leader": (B, now(b=runs(*ALL, leaderless=1)), Do.ELECT),
    "a vhost is down": (B, now(b=runs(*ALL, vhosts_down=("nova",))), Do.VHOSTS),
    "a service has brought its user": (B, now(b=runs(*ALL, new_definitions=True)), Do.IMPORT),
    "the first node of all founds": (A, now(FIRST, a=EMPTY, b=EMPTY), Do.FOUND),
    "one founds, the others wait": (B, now(FIRST, a=EMPTY, b=EMPTY, beginner=A), Do.WAIT),
    "what is being founded is waited for": (B, now(FIRST, a=STARTING, b=EMPTY), Do.WAIT),
    "a new node joins": (C, now(a=runs(A, B, members=(A, B)), c=EMPTY), Do.START),
    "and founds none when the others end": (C, now(c=Node(Phase.JOINING)), Do.BACK),
    "an empty disk is forgotten first": (C, now(a=runs(A, B), b=runs(A, B), c=EMPTY), Do.WAIT),
    "by one of those that run": (A, now(a=runs(A, B), b=runs(A, B), c=EMPTY), Do.FORGET),
    "and not by each": (B, now(a=runs(A, B), b=runs(A, B), c=EMPTY), Do.WAIT),
    "no new cluster while data may come": (A, now(a=EMPTY, b=EMPTY), Do.WAIT),
    "nor when nobody knows from where": (A, now(a=EMPTY, b=EMPTY, c=EMPTY, places=()), Do.WAIT),
    "a new one when every disk is empty": (A, now(a=EMPTY, b=EMPTY, c=EMPTY), Do.FOUND),
    "who has data starts": (A, now(a=STOPPED), Do.START),
    "also beside those that run": (A, now(a=STOPPED, b=runs(B, C)), Do.START),
    "forgotten while it was off": (
        A, now(a=STOPPED, b=runs(B, C, D, members=(B, C, D))), Do.ASIDE,
    ),
    "a cluster of its own keeps its data": (
        A, now(a=Node(Phase.STOPPED, (A,)), b=runs(B, C, members=(B, C))), Do.START,
    ),
    "power cut, one does not return": (A, now(a=WAITING, b=WAITING), Do.FORCE),
    "whichever it is": (B, now(b=WAITING, c=WAITING), Do.FORCE),
    "only one begins": (B, now(a=WAITING, b=WAITING), Do.WAIT),
    "the one that begins is killed and comes back": (
        A, now(a=WAITING, b=WAITING, beginner=A), Do.FORCE,
    ),
    "somebody else has the lock": (A, now(a=WAITING, b=WAITING, beginner=B), Do.WAIT),
    "all that are there have to be up": (A, now(a=WAITING, b=STARTING), Do.WAIT),
    "the newest data begins": (B, now(a=replace(WAITING, epoch=2), b=WAITING), Do.FORCE),
    "the others join it": (A, now(a=replace(WAITING, epoch=2), b=WAITING), Do.WAIT),
    "two of three are lost": (A, now(a=WAITING), Do.WAIT),
    "two of three were replaced": (A, now(a=WAITING, d=EMPTY, places=(A, D, E)), Do.FORCE),
    "two of three have lost their disks": (A, now(a=WAITING, b=EMPTY, c=EMPTY), Do.ASIDE),
    "others went on without it, and are off": (
        A, now(History(4, (B, C)), a=WAITING, places=(A, B), b=EMPTY), Do.FORCE,
    ),
    "and may come back": (A, now(History(4, (B, C)), a=WAITING, b=EMPTY), Do.WAIT),
    "one of two is lost": (
        A, now(a=Node(Phase.WAITING, (A, B), epoch=3), places=(A, B), count=2), Do.FORCE,
    ),
    "who waits while others run will get in": (A, now(a=WAITING, b=runs(B, C)), Do.WAIT),
    "who runs came while it was off": (
        A, now(a=Node(Phase.WAITING, (A, B)), c=runs(C, members=ALL)), Do.ASIDE,
    ),
    "a host is off": (A, now(a=runs(A, B), b=runs(A, B)), Do.WAIT),
    "a host is back, but not yet its server": (A, now(a=runs(A, B), c=STARTING, count=2), Do.WAIT),
    "a host was removed": (A, now(a=runs(A, B), places=(A, B, D)), Do.FORGET),
    "its places are not known": (A, now(a=runs(A, B), places=()), Do.WAIT),
    "scaled down": (
        A, now(a=runs(A, B, C, members=(A, B, C, D, E)), places=(A, B, C, D, E)), Do.FORGET,
    ),
    "queues spread to a new node": (A, now(a=runs(*ALL, lacking=(C,))), Do.GROW),
    "new features, when all run": (A, now(a=runs(*ALL, flags=2)), Do.FLAGS),
    "but not before": (A, now(a=runs(A, B, flags=2)), Do.WAIT),
    "two clusters": (A, now(a=runs(A, members=(A,)), b=runs(B, C, members=(B, C))), Do.WAIT),
}  # fmt: skip


@pytest.mark.parametrize("case", CASES)
def test_each_node_knows_what_to_do(case: str) -> None:
    me, situation, wanted = CASES[case]
    found = decide(me, situation)
    assert (found.do, bool(found.why)) == (wanted, True)


def test_a_person_is_told_what_is_missing() -> None:
    assert "10.0.0.2, 10.0.0.3 may have continued" in decide(A, now(a=WAITING)).why
    assert "its data may be on 10.0.0.3" in decide(A, now(a=EMPTY, b=EMPTY)).why
    two = now(a=runs(A, members=(A,)), b=runs(B, C, members=(B, C)))
    assert "10.0.0.2 formed a separate cluster" in decide(A, two).why


def test_a_feature_is_enabled_when_nobody_goes_back_to_the_version_before() -> None:
    assert decide(A, now(a=runs(*ALL, flags=2))).after >= 600


@pytest.mark.parametrize(
    ("own", "history", "wanted"),
    [
        (runs(*ALL), FIRST, History(4, ALL)),
        (runs(*ALL), NOTED, None),
        (runs(A, B), NOTED, History(4, (A, B))),
        (runs(A), NOTED, None),  # a minority has nothing to say
        (runs(B, C), NOTED, None),  # another one writes
        (WAITING, NOTED, None),
    ],
)
def test_each_majority_has_a_higher_number(
    own: Node, history: History, wanted: History | None
) -> None:
    assert written(A, now(history, a=own)) == wanted


def test_records_are_read_as_they_were_written_also_those_of_a_newer_version() -> None:
    node = runs(A, B, alarms=("disk",))
    assert load_node(dump(node)) == node
    assert load_node(dump(node)[:-1] + b', "mood": "good"}') == node
    assert load_history(dump(NOTED)) == NOTED
    for torn in (b"", b"[1]", b'{"phase": "dancing"}', b"{}", b"\xff"):
        with pytest.raises(ValueError):
            load_node(torn)


NAMES = st.sampled_from(ALL)
SETS = st.sets(NAMES, min_size=1).map(lambda found: tuple(sorted(found)))
OFF = st.builds(
    Node, st.sampled_from([Phase.STOPPED, Phase.STARTING, Phase.WAITING]), st.just(ALL),
    epoch=st.integers(1, 3),
)  # fmt: skip


@given(st.dictionaries(NAMES, st.one_of(OFF, st.just(EMPTY)), min_size=1), st.integers(0, 3))
def test_of_those_that_are_up_after_an_outage_at_most_one_begins(
    nodes: dict[str, Node], epoch: int
) -> None:
    situation = Situation(nodes, History(epoch, ALL), 3, ALL)
    found = {name: decide(name, situation).do for name in nodes}
    assert [*found.values()].count(Do.FORCE) <= 1
    if Do.FORCE in found.values():
        absent = [name for name in ALL if name not in nodes]
        assert len(absent) < 2
        (beginner,) = (name for name, do in found.items() if do is Do.FORCE)
        assert nodes[beginner].epoch == max(node.epoch for node in nodes.values())
        assert Do.FOUND not in found.values()


@given(SETS, SETS, st.dictionaries(NAMES, st.one_of(OFF, st.just(EMPTY))), st.integers(0, 3))
def test_nobody_is_forgotten_who_may_bring_data(
    there: tuple[str, ...], places: tuple[str, ...], others: dict[str, Node], count: int
) -> None:
    me = min(there)
    nodes = {**others, **dict.fromkeys(there, runs(*there))}
    found = decide(me, Situation(nodes, NOTED, count, places))
    assert found.do in (Do.WAIT, Do.FORGET)
    if found.do is Do.FORGET:
        gone = found.target
        assert gone not in there
        assert nodes.get(gone, EMPTY) == EMPTY
        assert gone in nodes or gone not in places or len(there) >= count
