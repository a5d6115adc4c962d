"""From what hosts have to a cluster, as tables."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network
from typing import Any

import pytest

from bob.discovery.decide import Proposal, decide, memory, names
from bob.discovery.hardware import Hardware, Nic
from bob.discovery.targets import Target
from inventory import NetworkName
from tests.unit.discovery.bare_hosts import disk, host, nic


def propose(*found: tuple[Target, Hardware]) -> Proposal:
    decided = decide(found)
    assert isinstance(decided, Proposal), decided
    return decided


def three(*nics: Any, **changes: Any) -> Proposal:
    """Three hosts alike; `N` in the address of a further NIC is the number of the host."""

    def numbered(number: int) -> list[Nic]:
        return [
            nic(name, address.replace("N", str(number)), **more) for name, address, more in nics
        ]

    return propose(*(host(n, *numbered(n), **changes) for n in (1, 2, 3)))


@pytest.mark.parametrize(
    ("hostnames", "expected"),
    [
        ("db1 db2 db3", "db1 db2 db3"),
        ("db1.example.net DB2 my_db", "db1 db2 my-db"),
        ("debian debian debian", "n1 n2 n3"),
        ("localhost db1 db1", "n1 n2 n3"),
        ("n2 debian localhost", "n2 n3 n4"),
        ("n3 n1 debian", "n3 n1 n4"),
        ("n1 -x- ümlaut", "n1 n2 n3"),
        (". . .", "n1 n2 n3"),
    ],
)
def test_names(hostnames: str, expected: str) -> None:
    made = names(hostnames.split())
    assert len(set(made)) == len(made)
    assert list(made) == expected.split()


@pytest.mark.parametrize(
    ("nics", "expected"),
    [
        ([], {"mgmt": "10.0.0.0/24"}),
        ([("eno2", "10.1.0.N/24", {})], {"storage": "10.1.0.0/24"}),
        (
            [("eno2", "10.1.0.N/24", {}), ("eno3", "10.2.0.N/24", {"speed": 25_000})],
            {"storage": "10.2.0.0/24", "tenant": "10.1.0.0/24"},
        ),
        ([("docker0", "172.17.0.1/16", {"kind": "bridge"})], {"mgmt": "10.0.0.0/24"}),
        ([("br0", "172.17.0.1/16", {"kind": "bridge"})], {"mgmt": "10.0.0.0/24"}),
        ([("eno2", "10.1.N.5/24", {})], {"mgmt": "10.0.0.0/24"}),
        ([("eno2", "169.254.0.N/16", {})], {"mgmt": "10.0.0.0/24"}),
        ([("eno2", "10.0.0.5N/24", {})], {"mgmt": "10.0.0.0/24"}),
    ],
)
def test_networks(nics: list[Any], expected: dict[str, str]) -> None:
    found = {name.value: str(cidr) for name, cidr in three(*nics).networks.items()}
    assert found == {"mgmt": "10.0.0.0/24"} | expected


def test_a_second_address_of_a_nic_is_no_further_network() -> None:
    rows = [host(n) for n in (1, 2, 3)]
    rows = [
        (target, replace(found, nics=(nic("eno1", f"10.0.0.1{n}/24", f"10.1.0.1{n}/24"),)))
        for n, (target, found) in enumerate(rows, start=1)
    ]
    assert list(propose(*rows).networks) == [NetworkName.MGMT]


def test_networks_that_are_left_over_are_told() -> None:
    nics = [(f"eno{n}", f"10.{n}.0.N/24", {}) for n in (2, 3, 4)]
    proposal = three(*nics)
    assert proposal.networks[NetworkName.TENANT] == IPv4Network("10.3.0.0/24")
    assert "not used: 10.4.0.0/24" in proposal.remarks[0]
    assert proposal.places[1].addresses[NetworkName.STORAGE] == IPv4Address("10.2.0.2")


@pytest.mark.parametrize(
    ("more", "expected"),
    [
        ([], ""),
        ([nic("eno2", reaches="untagged")], "eno2"),
        ([nic("eno2")], ""),
        ([nic("eno2", reaches="untagged"), nic("eno3", speed=10_000, reaches="tagged")], "eno3"),
        ([nic("eno2", reaches="untagged"), nic("eno3", speed=10_000)], "eno2"),
        ([nic("eno2", speed=100, reaches="untagged")], ""),
        ([nic("enx0", kind="usb", reaches="untagged")], ""),
        ([nic("eno2", busy=True), nic("bond0", kind="bond", reaches="gateway")], "bond0"),
        ([nic("eno2", "10.9.9.9/24", reaches="untagged")], ""),
        ([nic("eno2", inet6=True, reaches="untagged")], ""),
        (
            [nic("docker0", kind="bridge"), nic("vethab12", kind="-"), nic("eno1.5", kind="vlan")],
            "",
        ),
    ],
)
def test_the_nic_for_vms(more: list[Nic], expected: str) -> None:
    assert propose(host(1, *more), host(2), host(3)).places[0].vm_nic == expected


def test_only_empty_disks_are_offered() -> None:
    disks = (disk("sda", state="data"), disk("sdb"), disk("sdc", 4_000_000), disk("sdd"))
    assert [found.name for found in three(disks=disks).places[0].disks] == ["sdb", "sdd"]


def alias(found: tuple[Target, Hardware], given: str) -> tuple[Target, Hardware]:
    return Target(given, IPv4Address(given)), found[1]


@pytest.mark.parametrize(
    ("last", "problem"),
    [
        ((host(4)[0], host(3)[1]), "10.0.0.14 does not have that address itself; it has 10.0.0.13"),
        (
            alias(host(3, nics=(nic("eno1", "10.0.9.3/24"),)), "10.0.9.3"),
            "is in the network 10.0.9",
        ),
        (alias(host(3, nics=(nic("eno1", "10.0.0.13/16"),)), "10.0.0.13"), "10.0.0.0/16"),
        (
            alias(host(3, nics=(nic("eno1", "10.0.0.13/32"),)), "10.0.0.13"),
            "has no subnet",
        ),
        (
            alias(host(1, nics=(nic("eno1", "10.0.0.11/24", "10.0.0.19/24"),)), "10.0.0.19"),
            "is the same host as root@10.0.0.11",
        ),
    ],
)
def test_hosts_that_make_no_cluster(last: tuple[Target, Hardware], problem: str) -> None:
    first = host(1, nics=(nic("eno1", "10.0.0.11/24", "10.0.0.19/24"),))
    decided = decide([first, host(2), last])
    assert not isinstance(decided, Proposal)
    assert [problem in finding.problem for finding in decided] == [True]
    assert decided[0].fatal


def test_what_people_should_know() -> None:
    plain = three().remarks
    assert [line.partition(",")[0] for line in plain] == ["One network"]
    leased = nic("eno1", "10.0.0.11/24", dynamic=True)
    told = propose(host(1, nics=(leased,), has_bmc=True), host(2), host(3, watchdog=False)).remarks
    assert told[1].startswith("db1: the address comes from DHCP")
    assert told[2].startswith("db1: has a BMC")
    assert told[3].startswith("db3: no watchdog")


@pytest.mark.parametrize(
    ("kib", "expected"),
    [
        (65_790_000, "64 GiB"),
        (131_700_000, "128 GiB"),
        (394_000_000, "384 GiB"),
        (4_020_000, "4 GiB"),
    ],
)
def test_memory_is_told_as_it_was_bought(kib: int, expected: str) -> None:
    assert memory(kib * 1024) == expected
