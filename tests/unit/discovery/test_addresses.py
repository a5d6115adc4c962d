"""A range that nobody uses."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network

import pytest

from bob.discovery.addresses import propose, script
from bob.discovery.decide import Proposal, decide
from inventory.rules import range_faults
from inventory.values import AddressRange
from tests.unit.discovery.bare_hosts import host


@pytest.mark.parametrize(
    ("mgmt", "taken", "expected"),
    [
        ("10.0.0.0/24", [], "10.0.0.200-10.0.0.249"),
        ("10.0.0.0/24", ["10.0.0.254"], "10.0.0.200-10.0.0.249"),
        ("10.0.0.0/24", ["10.0.0.220"], "10.0.0.170-10.0.0.219"),
        ("10.0.0.0/16", [], "10.0.255.200-10.0.255.249"),
        ("10.0.0.0/28", ["10.0.0.1"], "10.0.0.10-10.0.0.11"),
        ("10.0.0.0/29", [f"10.0.0.{n}" for n in (1, 2, 3, 4)], "10.0.0.5-10.0.0.6"),
        ("10.0.0.0/29", [f"10.0.0.{n}" for n in (1, 3, 5)], "None"),
    ],
)
def test_the_proposed_range(mgmt: str, taken: list[str], expected: str) -> None:
    network = IPv4Network(mgmt)
    found = propose(network, list(map(IPv4Address, taken)))
    assert str(found) == expected
    assert found is None or not list(range_faults(found, network))


def test_a_crowded_network_gives_a_shorter_range() -> None:
    taken = [IPv4Address(f"10.0.0.{n}") for n in range(1, 255, 20)]
    found = propose(IPv4Network("10.0.0.0/24"), taken)
    assert found is not None
    assert len(found) == 12
    assert not any(address in found for address in taken)


@pytest.mark.parametrize(
    ("chosen", "said"),
    [
        ("10.0.0.20-30", ""),
        ("10.0.0.12-30", "10.0.0.12 is db2"),
        ("10.0.0.1-5", "10.0.0.1 is in use"),
        ("10.0.0.60-70", "10.0.0.61 is the BMC of db1"),
    ],
)
def test_a_range_with_a_known_address_is_refused(chosen: str, said: str) -> None:
    found = decide([host(1, bmc=IPv4Address("10.0.0.61")), host(2), host(3)])
    assert isinstance(found, Proposal)
    assert found.refusal(AddressRange.parse(chosen)) == said


def test_a_host_asks_for_each_address() -> None:
    assert "for a in 10.0.0.7 10.0.0.9; do" in script(
        list(map(IPv4Address, ("10.0.0.7", "10.0.0.9")))
    )
