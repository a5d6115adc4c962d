"""From sightings and leases to up, down or unknown."""

from __future__ import annotations

import pytest

from computeha.leader.network_state import agreed, link_state, network_state
from computeha.model import Link, Own
from tests.unit.computeha.ha_samples import NETWORKS, NOW, OBSERVERS, heard, sightings

ALL = ("s1", "s2", "s3")


@pytest.mark.parametrize(
    ("lost_by", "own", "link", "certain", "why"),
    [
        ((), Own.WELL, Link.UP, False, "the servers see the host"),
        (ALL, Own.UNSURE, Link.DOWN, False, "most servers see the host as failed"),
        (ALL, Own.SILENT, Link.DOWN, False, "most servers see the host as failed"),
        (("s1", "s3"), Own.UNSURE, Link.DOWN, False, "most servers see the host as failed"),
        (("s2",), Own.UNSURE, Link.UP, False, "the servers see the host"),  # no majority
        (ALL, Own.WELL, Link.UNKNOWN, False, "only its Consul agent is down"),
        ((), Own.CUT, Link.DOWN, True, "the host reports that its NIC has no link"),
        ((), Own.SILENT, Link.UNKNOWN, False, "it hears no peers"),
    ],
)
def test_a_host_on_a_network(lost_by, own, link, certain, why):
    found = network_state("storage", sightings({name: ["h1"] for name in lost_by}), OBSERVERS, NOW)
    says = heard(links=dict.fromkeys(NETWORKS, own))
    seen = link_state("h1", "storage", found, says, NOW)
    assert (seen.link, seen.certain) == (link, certain)
    assert why in seen.why


def test_what_a_silent_host_said_of_itself_is_too_old():
    found = network_state("storage", sightings({name: ["h1"] for name in ALL}), OBSERVERS, NOW)
    assert link_state("h1", "storage", found, heard(age=5.0), NOW).link is Link.DOWN


@pytest.mark.parametrize(
    ("failed", "own"),
    [
        ({"s1": ["h1", "h2", "h3", "s2", "s3"], "s2": ["h1", "h2", "h3", "s1", "s3"]}, {}),
        ({}, {"s1": Own.CUT, "s3": Own.SILENT}),
        ({name: ["h1", "h2", "h3"] for name in ALL}, {}),  # half of all members
    ],
)
def test_observers_that_are_not_well_have_no_say(failed, own):
    found = network_state("storage", sightings(failed, own), OBSERVERS, NOW)
    assert not found.sound
    assert link_state("h1", "storage", found, heard(), NOW).link is Link.UNKNOWN


def test_observers_that_fell_silent_have_no_say():
    assert not network_state("mgmt", sightings(), OBSERVERS, NOW + 6.0).sound


def test_a_host_that_has_left_is_not_down():
    found = network_state("mgmt", sightings(hosts=("h2", "h3")), OBSERVERS, NOW)
    assert link_state("h1", "mgmt", found, heard(age=9.0), NOW).link is Link.UNKNOWN


def test_agreed():
    sets = [frozenset("ab"), frozenset("bc"), frozenset("cd")]
    assert agreed(sets, 2) == {"b", "c"}
    assert agreed(sets[:1], 2) == frozenset()
