"""Which host gets which daemon."""

from __future__ import annotations

import pytest

from bob.storage.placement import (
    HOST,
    RACK,
    Add,
    Remove,
    failure_domain,
    groups,
    managers,
    next_change,
)


def test_managers_are_in_two_zones() -> None:
    zones = {"n1": "a", "n2": "a", "n3": "b"}
    assert managers(("n1", "n2", "n3"), zones) == ("n1", "n3")
    assert managers(("n1", "n2"), zones) == ("n1", "n2")
    assert managers(("n1",), zones) == ("n1",)


def test_copies_are_kept_apart_by_zones_where_there_are_enough() -> None:
    assert failure_domain(["a", "b", "c"]) == RACK
    assert failure_domain(["a", "b", "b", "b"]) == HOST


@pytest.mark.parametrize("disks", [0, 1, 3, 12, 100, 1000])
def test_groups_are_powers_of_two_that_the_disks_bear(disks: int) -> None:
    found = groups(disks)
    assert all(number & (number - 1) == 0 for number in found.values())
    assert disks < 3 or sum(found.values()) * 3 / disks < 200


def test_a_small_cluster_has_few_groups_only_while_there_is_nothing_to_balance():
    assert set(groups(3, small=True).values()) == {8}
    assert groups(4, small=True) == groups(4)


THREE = ("n1", "n2", "n3")


@pytest.mark.parametrize(
    ("servers", "known", "quorum", "up", "change"),
    [
        (THREE, THREE, THREE, THREE, None),
        (THREE, THREE, ("n1", "n2"), ("n1", "n2"), None),  # it may come back
        # A server was replaced for good: the dead one leaves before the new one comes.
        (("n1", "n2", "n4"), THREE, ("n1", "n2"), ("n1", "n2", "n4"), Remove("n3")),
        (("n1", "n2", "n4"), ("n1", "n2"), ("n1", "n2"), ("n1", "n2", "n4"), Add("n4")),
        # One that lives leaves last.
        (("n1", "n2", "n4"), THREE, THREE, (*THREE, "n4"), Add("n4")),
        (("n1", "n2", "n4"), (*THREE, "n4"), (*THREE, "n4"), (*THREE, "n4"), Remove("n3")),
        # It would end the majority.
        (("n1", "n2", "n4"), (*THREE, "n4"), ("n1", "n2", "n3"), THREE, None),
        ((*THREE, "n4", "n5"), THREE, THREE, (*THREE, "n5"), Add("n5")),
    ],
)
def test_monitors_follow_the_servers_one_at_a_time(
    servers: tuple[str, ...],
    known: tuple[str, ...],
    quorum: tuple[str, ...],
    up: tuple[str, ...],
    change: Add | Remove | None,
) -> None:
    assert next_change(servers, known, quorum, up) == change
