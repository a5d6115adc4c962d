"""Every outage of a database cluster that was tried on real servers, and what has to be decided."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from galera_bootstrap.decide import (
    QUICK_COPY,
    SST_PROGRAMS,
    all_well,
    choose_writers,
    decide,
    only_advanced,
    sst_method,
    without_consul,
    writer_is_unheard,
)
from galera_bootstrap.facts import (
    NOBODY,
    Data,
    History,
    NodeFacts,
    Position,
    Server,
    View,
    dump,
)
from galera_bootstrap.situation import FENCE, Do, Situation, situation

OURS, OTHER = "11111111-0000-0000-0000-000000000000", "22222222-0000-0000-0000-000000000000"
MEMBERS = ("n1", "n2", "n3")
HISTORY = History(4, OURS, (0, 3, 5, 10), seed="n1", opened=4, writers=("n1",))
GB = 1 << 30


def node(number: int, **more: object) -> NodeFacts:
    """A node whose server is down, with data of the current epoch."""
    facts = NodeFacts(
        Server.DOWN, Data.WHOLE, Position(OURS, number), epoch=4, free=50 * GB, size=GB
    )
    return replace(facts, **more)  # type: ignore[arg-type]


def runs(number: int, *group: str, **more: object) -> NodeFacts:
    return node(number, server=Server.PRIMARY, group=group or MEMBERS, **more)


def cut_off(number: int, *group: str, **more: object) -> NodeFacts:
    return node(number, server=Server.CUT_OFF, group=group, **more)


EMPTY = NodeFacts(Server.DOWN, Data.EMPTY, free=50 * GB)
SINGLE = NodeFacts(Server.DOWN, Data.SINGLE, free=50 * GB, size=GB)
TORN = node(5, data=Data.TORN, epoch=0)


def view(own: str, *members: str) -> View:
    return View("v7", own, members)


def told(
    history: History | None = HISTORY,
    /,
    lost: tuple[str, ...] = (),
    accepted: str = "",
    **nodes: NodeFacts,
) -> dict[str, Do]:
    """What each node that says something decides."""
    now = Situation(MEMBERS, nodes, history, frozenset(lost), accepted)
    return {name: decide(name, now).do for name in nodes}


def test_first_deployment() -> None:
    assert told(None, n1=EMPTY, n2=EMPTY, n3=EMPTY) == {
        "n1": Do.FOUND,
        "n2": Do.WAIT,
        "n3": Do.WAIT,
    }
    assert told(None, n1=EMPTY, n2=EMPTY) == {"n1": Do.WAIT, "n2": Do.WAIT}, "one is late"
    begun = History(1, "", (0,), seed="n2")
    again = told(begun, n1=EMPTY, n2=EMPTY)
    assert again == {"n1": Do.WAIT, "n2": Do.FOUND}, "who was killed in it tries again"


def test_a_single_database_becomes_the_first_node() -> None:
    assert told(None, n1=EMPTY, n2=SINGLE, n3=EMPTY)["n2"] is Do.SEED
    assert told(None, n1=EMPTY, n2=SINGLE) == {"n1": Do.WAIT, "n2": Do.WAIT}
    assert told(None, n1=SINGLE, n2=SINGLE, n3=EMPTY)["n1"] is Do.ASK
    begun = History(1, "", (0, -1), seed="n2", opened=1)
    assert told(begun, n1=EMPTY, n2=SINGLE, n3=EMPTY)["n2"] is Do.SEED, "killed before it began"


@pytest.mark.parametrize(
    ("numbers", "seed"),
    [((3058, 3059, 3059), "n2"), ((9, 9, 9), "n1"), ((5, 6, 7), "n3")],
)
def test_all_were_killed(numbers: tuple[int, ...], seed: str) -> None:
    """Also after a stop in order, or a loss of power."""
    found = told(**{name: node(number) for name, number in zip(MEMBERS, numbers, strict=True)})
    assert [name for name, do in found.items() if do is Do.SEED] == [seed]
    assert set(found.values()) == {Do.SEED, Do.WAIT}


def test_one_host_never_returns() -> None:
    of_two = {"view": view("a", "a", "b")}, {"view": view("b", "a", "b")}
    assert told(n2=node(7, **of_two[0]), n3=node(7, **of_two[1]))["n2"] is Do.SEED, (
        "it was not in it"
    )
    of_three = {"view": view("a", "a", "b", "c")}, {"view": view("b", "a", "b", "c")}
    both = {"n2": node(7, **of_three[0]), "n3": node(7, **of_three[1])}
    assert set(told(**both).values()) == {Do.WAIT}, "n1 took the writes, and may have more"
    assert told(lost=("n1",), **both)["n2"] is Do.SEED
    of_another = replace(HISTORY, writers=("n3",))
    assert told(of_another, **both)["n3"] is Do.SEED, "all that was acknowledged is on n3"
    unheard = replace(HISTORY, writers=("n3", "n1"))
    assert set(told(unheard, **both).values()) == {Do.WAIT}, "n1 may have gone on"


def test_a_host_with_newer_data_is_not_waited_for_for_ever() -> None:
    last = {"patience": 900.0}, ("a", "b", "c")
    crashed = [node(7, view=view(own, *last[1]), **last[0]) for own in "bc"]
    now = Situation(MEMBERS, dict(zip(("n2", "n3"), crashed, strict=True)), HISTORY)
    begins = decide("n2", now)
    assert (begins.do, begins.after) == (Do.SEED, 900)
    assert decide("n3", now).do is Do.WAIT
    emptied = replace(now, nodes={**now.nodes, "n1": EMPTY})
    assert (decide("n2", emptied).do, decide("n2", emptied).after) == (Do.SEED, 900)
    one = told(n2=crashed[0])
    assert one == {"n2": Do.WAIT}, "the other two may have gone on for days"
    left = node(7, **last[0])
    assert set(told(n2=left, n3=left).values()) == {Do.WAIT}, "n1 may have gone on alone"


def test_who_runs_has_what_the_lost_writer_acknowledged() -> None:
    last_of_two = cut_off(7, "n2", view=view("b", "a", "b"))
    assert told(n2=last_of_two) == {"n2": Do.SEED_ALIVE}
    assert told(n2=last_of_two, n3=node(5)) == {"n2": Do.SEED_ALIVE, "n3": Do.WAIT}
    of_three = cut_off(7, "n2", view=view("b", "a", "b", "c"))
    assert told(n2=of_three) == {"n2": Do.WAIT}, "the others may have gone on"
    later = node(9, view=View("v8", "c", ("a", "c")))
    assert told(n2=of_three, n3=later)["n3"] is Do.WAIT, "n2 runs, and was not in the last group"


def test_only_who_left_in_order_is_missing() -> None:
    left, stayed = node(9), node(7, view=view("b", "a", "b"))
    assert set(told(n2=left, n3=stayed).values()) == {Do.WAIT}


def test_a_sole_survivor_does_not_wait() -> None:
    assert told(n3=node(125968, alone=True)) == {"n3": Do.SEED}
    assert set(told(n1=node(9, alone=True), n2=node(7, alone=True)).values()) == {Do.ASK}
    assert set(told(n1=node(7, alone=True), n2=node(9)).values()) == {Do.ASK}


def test_damaged_data_is_no_source() -> None:
    assert told(n1=node(5), n2=node(5), n3=TORN)["n1"] is Do.SEED
    ahead = replace(TORN, position=Position(OURS, 9))
    assert set(told(n1=node(5), n2=node(5), n3=ahead).values()) == {Do.ASK}
    assert set(told(n1=TORN, n2=TORN, n3=TORN).values()) == {Do.ASK}


def test_empty_folders_never_become_the_database() -> None:
    assert set(told(n1=EMPTY, n2=EMPTY, n3=EMPTY).values()) == {Do.ASK}
    assert set(told(n1=EMPTY, n2=EMPTY, n3=node(7)).values()) == {Do.ASK}, "n1 may have had more"
    assert told(n1=EMPTY, n2=EMPTY, n3=node(7, alone=True))["n3"] is Do.SEED
    alone = Situation(("n1",), {"n1": EMPTY}, HISTORY)
    assert decide("n1", alone).do is Do.ASK


def test_the_network_is_waited_for() -> None:
    nameless = told(n1=cut_off(7, "n1", "?"), n2=cut_off(7, "n2", "?"), n3=node(7))
    assert (nameless["n1"], nameless["n2"]) == (Do.SEED_ALIVE, Do.WAIT)
    apart = told(n1=cut_off(7, "n1"), n2=cut_off(7, "n2"), n3=cut_off(7, "n3"))
    assert set(apart.values()) == {Do.WAIT}
    assert (
        told(n1=runs(9, "n1", "n2"), n2=runs(9, "n1", "n2"), n3=cut_off(7, "n3"))["n3"] is Do.WAIT
    )


def test_one_is_alive_and_the_others_were_killed() -> None:
    ahead = told(n1=cut_off(7, "n1"), n2=node(7), n3=node(6))
    assert ahead == {"n1": Do.SEED_ALIVE, "n2": Do.WAIT, "n3": Do.WAIT}
    behind = told(n1=cut_off(5, "n1"), n2=node(7), n3=node(7))
    assert behind == {"n1": Do.STOP, "n2": Do.WAIT, "n3": Do.WAIT}, "it was cut off first"


def test_who_comes_back_joins() -> None:
    back = told(n1=runs(20), n2=node(9), n3=runs(20))
    assert back == {"n1": Do.RUN, "n2": Do.JOIN, "n3": Do.RUN}
    assert told(n1=runs(20), n2=EMPTY)["n2"] is Do.JOIN
    assert told(n1=runs(20), n2=TORN)["n2"] is Do.JOIN
    assert told(n1=runs(20), n2=node(15, epoch=3, joins=4))["n2"] is Do.JOIN, "it was joining"


@pytest.mark.parametrize(
    ("other", "why"),
    [
        (node(15, epoch=3), "the epoch began without it"),
        (node(21), "more than the cluster"),
        (node(5, position=Position(OTHER, 5)), "another cluster"),
        (SINGLE, "never part of this cluster"),
        (replace(TORN, position=Position(OURS, 25)), "damaged, and newer than all"),
    ],
)
def test_what_the_cluster_does_not_have_is_kept(other: NodeFacts, why: str) -> None:
    assert told(n1=runs(20), n2=other)["n2"] is Do.SET_ASIDE, why
    assert told(n1=runs(20), n2=replace(other, free=GB // 2))["n2"] in (Do.ASK, Do.WAIT), "no room"


def test_an_old_epoch_is_judged_by_its_own_end() -> None:
    """Epoch 2 ended at 5, whatever number the current one has reached."""
    assert told(n1=runs(20), n2=node(5, epoch=2))["n2"] is Do.JOIN
    assert told(n1=runs(20), n2=node(6, epoch=2))["n2"] is Do.SET_ASIDE
    long_ago = replace(HISTORY, epoch=400)
    assert told(long_ago, n1=runs(20, epoch=400), n2=node(1, epoch=2))["n2"] is Do.SET_ASIDE


def test_a_joiner_that_could_not_live_waits() -> None:
    big = runs(20, size=60 * GB)
    assert told(n1=big, n2=EMPTY)["n2"] is Do.WAIT
    assert told(n1=runs(20), n2=node(9, free=1000))["n2"] is Do.WAIT, "a full disk"
    newer = runs(20, version="11.4.2-MariaDB")
    assert told(n1=newer, n2=node(9, version="10.11.6-MariaDB"))["n2"] is Do.WAIT
    assert told(n1=newer, n2=node(9, version="11.4.1-MariaDB"))["n2"] is Do.JOIN


def test_a_second_group_ends() -> None:
    """Somebody had the smaller part go on by hand during a cut."""
    forced = told(n1=runs(20, "n1"), n2=runs(30, "n2", "n3"), n3=runs(30, "n2", "n3"))
    assert forced == {"n1": Do.RUN, "n2": Do.STOP, "n3": Do.STOP}, "n1 is in charge of writes"
    by_hand = told(n1=runs(20, "n1", epoch=3), n2=runs(30, "n2", "n3"))
    assert by_hand == {"n1": Do.STOP, "n2": Do.RUN}


def test_a_server_that_can_never_serve_again_restarts() -> None:
    assert told(n1=runs(9), n2=node(9, server=Server.BROKEN))["n2"] is Do.STOP


def test_a_lost_history_is_written_again() -> None:
    assert told(None, n1=runs(20), n2=runs(20)) == {"n1": Do.ADOPT, "n2": Do.RUN}
    stopped = told(None, n1=node(7), n2=node(9), n3=node(8))
    assert stopped == {"n1": Do.WAIT, "n2": Do.SEED, "n3": Do.WAIT}, "epochs lie beside the data"
    assert set(told(None, n1=node(7), n2=node(9)).values()) == {Do.WAIT}
    strangers = told(None, n1=node(7, epoch=0), n2=node(9, epoch=0), n3=EMPTY)
    assert set(strangers.values()) == {Do.ASK}


def test_a_person_decides() -> None:
    assert told(accepted="n3", n3=node(5))["n3"] is Do.SEED
    assert told(accepted="n3", n2=node(9), n3=node(5)) == {"n2": Do.WAIT, "n3": Do.SEED}
    assert told(accepted="n3", n3=EMPTY)["n3"] is not Do.SEED
    assert told(None, accepted="n2", n1=SINGLE, n2=SINGLE) == {"n1": Do.WAIT, "n2": Do.SEED}


def test_what_the_records_of_a_cluster_say() -> None:
    records = {
        "nodes/n1": dump(node(7)), "nodes/n2": b"{", "history": dump(HISTORY),
        "lost/n3": b"removed", "accepted": b"n1", "joining": b"n2",
    }  # fmt: skip
    now, unreadable = situation(MEMBERS, records)
    assert now == Situation(MEMBERS, {"n1": node(7)}, HISTORY, frozenset({"n3"}), "n1")
    assert list(unreadable) == ["nodes/n2"]
    assert list(situation(MEMBERS, {"history": b"?"})[1]) == ["history"]


def test_a_history_out_of_a_backup_does_not_stop_what_runs() -> None:
    old = dump(replace(HISTORY, epoch=3, opened=3))
    now, _ = situation(
        MEMBERS, {"history": old, "nodes/n1": dump(runs(7)), "nodes/n2": dump(runs(7))}
    )
    assert {name: decide(name, now).do for name in now.nodes} == {"n1": Do.ADOPT, "n2": Do.RUN}
    now, _ = situation(MEMBERS, {"history": old, **{f"nodes/{n}": dump(node(7)) for n in MEMBERS}})
    assert decide("n1", now).do is Do.SEED


def test_who_was_chosen_and_killed_tries_again() -> None:
    begun = replace(HISTORY, epoch=5, starts=(*HISTORY.starts, 7), seed="n2")
    assert told(begun, n2=node(7)) == {"n2": Do.SEED}
    assert told(begun, n1=node(7), n3=node(7)) == {"n1": Do.SEED, "n3": Do.WAIT}, "n2 never began"


def test_a_server_that_is_cut_off_from_all_ends_before_others_begin() -> None:
    assert without_consul(cut_off(7), FENCE, 4).do is Do.STOP
    assert without_consul(runs(7), 10_000, 4).do is Do.WAIT
    joins = node(7, server=Server.STARTING, joins=4)
    assert without_consul(joins, FENCE, 4).do is Do.STOP, "it would join whoever it meets"
    assert without_consul(runs(7), FENCE, 3).do is Do.STOP, "no client ever wrote to this group"
    assert without_consul(replace(joins, joins=0), 10_000, 4).do is Do.WAIT, "it gets a copy"
    newer = replace(HISTORY, epoch=5, starts=(*HISTORY.starts, 12))
    assert told(newer, n1=joins)["n1"] is Do.STOP
    assert told(newer, n1=cut_off(12, "n1"), n2=runs(13, "n2", epoch=5))["n1"] is Do.STOP
    on_its_way = cut_off(12, "n1", joins=5)
    assert told(newer, n1=on_its_way, n2=runs(13, "n2", epoch=5))["n1"] is Do.WAIT


def test_the_node_in_charge_of_writes_stays() -> None:
    def chosen(
        history: History = HISTORY, me: str | None = None, **nodes: NodeFacts
    ) -> tuple[str, ...]:
        return choose_writers(me or next(iter(nodes)), Situation(MEMBERS, nodes, history))

    assert chosen(n1=runs(9), n2=runs(9)) == ("n1",)
    assert chosen(n2=runs(9, "n2", "n3"), n3=runs(9, "n2", "n3")) == ("n2",)
    assert chosen(n2=runs(9), n3=runs(9)) == ("n2", "n1"), "it is in the group, and says nothing"
    taken = replace(HISTORY, writers=("n2", "n1"))
    assert chosen(taken, n1=runs(9, writable=True), n2=runs(9)) == ("n2", "n1")
    assert chosen(taken, n1=runs(9), n2=runs(9)) == ("n2",)
    assert chosen(n1=node(9)) == ("n1",), "nobody runs: it stays written down"
    dead, left = runs(9, writable=True), runs(9, "n2", "n3")
    assert chosen(me="n2", n1=dead, n2=left, n3=left) == ("n2",), "its record outlives it"


def test_only_a_writer_that_is_still_in_the_component_is_waited_for() -> None:
    def unheard(history: History = HISTORY, **nodes: NodeFacts) -> bool:
        return writer_is_unheard("n2", Situation(MEMBERS, nodes, history))

    assert unheard(n2=runs(9))
    assert not unheard(n1=runs(9), n2=runs(9))
    assert not unheard(n2=runs(9, "n2", "n3")), "Galera has evicted it"
    assert not unheard(replace(HISTORY, opened=HISTORY.epoch - 1), n2=runs(9))


# Whatever nodes say

positions = st.one_of(
    st.none(),
    st.builds(Position, st.sampled_from([OURS, OTHER, NOBODY]), st.integers(-1, 12)),
)
facts = st.builds(
    NodeFacts,
    server=st.sampled_from(Server),
    data=st.sampled_from(Data),
    position=positions,
    epoch=st.integers(0, 4),
    alone=st.booleans(),
    view=st.one_of(
        st.none(),
        st.builds(View, st.sampled_from("vw"), st.sampled_from("abc"), st.just(("a", "b"))),
    ),
    group=st.lists(st.sampled_from(MEMBERS), unique=True).map(tuple),
    free=st.sampled_from([0, 50 * GB]),
    size=st.just(GB),
)
everybody = st.dictionaries(st.sampled_from(MEMBERS), facts, min_size=1)
BEGINS = {Do.FOUND, Do.SEED, Do.SEED_ALIVE}


@settings(max_examples=1500, deadline=None, derandomize=True)
@given(everybody, st.sampled_from([None, HISTORY]))
def test_at_most_one_begins(nodes: dict[str, NodeFacts], history: History | None) -> None:
    now = Situation(MEMBERS, nodes, history)
    begins = [name for name in nodes if decide(name, now).do in BEGINS]
    assert len(begins) <= 1
    running = any(each.server is Server.PRIMARY for each in nodes.values())
    assert not (begins and running), "it would be a second group"
    if begins and history is not None:
        chosen = nodes[begins[0]]
        assert chosen.data is Data.WHOLE, "never a torn or an empty node"
        assert chosen.position is not None
        for each in nodes.values():
            fit = each.data is Data.WHOLE and each.epoch >= history.opened
            if fit and each.position and each.position.cluster == history.cluster:
                assert each.position.number <= chosen.position.number, "it lacks what another has"


def test_a_cluster_is_calm_only_when_it_is_whole_and_has_one_writer() -> None:
    def calm(**nodes: NodeFacts) -> bool:
        return all_well(Situation(MEMBERS, nodes, HISTORY, frozenset(), ""))

    writer = runs(5, writable=True)
    assert calm(n1=writer, n2=runs(5), n3=runs(4))
    assert not calm(n1=runs(5), n2=runs(5), n3=runs(5))
    assert not calm(n1=writer, n2=runs(5), n3=node(5))
    assert not calm(n1=writer, n2=runs(5), n3=runs(5, "n3"))


def test_only_a_new_position_may_be_published_late() -> None:
    assert only_advanced(runs(5), runs(9, size=2 * GB))
    assert not only_advanced(runs(5), node(9))
    assert not only_advanced(runs(5), runs(9, position=Position(OTHER, 9)))


@pytest.mark.parametrize(("other", "seed"), [(20, "n2"), (19, "n1")])
def test_a_node_that_cannot_start_yields_only_to_equal_data(other: int, seed: str) -> None:
    nodes = {"n1": node(20, failed_starts=3), "n2": node(other), "n3": node(other)}
    now = Situation(MEMBERS, nodes, HISTORY)
    assert [name for name in MEMBERS if decide(name, now).do is Do.SEED] == [seed]


@pytest.mark.parametrize(("failed", "do"), [(2, Do.JOIN), (3, Do.SET_ASIDE)])
def test_a_joiner_that_cannot_start_sets_its_data_aside(failed: int, do: Do) -> None:
    nodes = {"n1": runs(20, "n1"), "n2": node(19, failed_starts=failed)}
    assert decide("n2", Situation(MEMBERS, nodes, HISTORY)).do is do


@pytest.mark.parametrize(
    ("installed", "size", "attempts", "method"),
    [
        (SST_PROGRAMS, QUICK_COPY - 1, 0, "rsync"),
        (SST_PROGRAMS, QUICK_COPY, 0, "mariabackup"),
        (SST_PROGRAMS, QUICK_COPY, 1, "rsync"),
        (["mariadb-backup"], 0, 1, "mariabackup"),
        (["stunnel"], QUICK_COPY, 0, "rsync"),
        ([], 0, 0, None),
    ],
)
def test_state_is_transferred_by_an_installed_method(installed, size, attempts, method):
    assert sst_method(installed, size, attempts) == method
