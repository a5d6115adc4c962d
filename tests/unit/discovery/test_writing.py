"""The inventory file that `bob init HOST…` writes."""

from __future__ import annotations

from pathlib import Path

import pytest

from bob import console
from bob.commands._vm_network import parse_network
from bob.discovery.decide import Proposal, decide
from bob.discovery.writing import render, write
from bob.errors import UsageError
from inventory import NetworkName, Ssh, load
from inventory.values import AddressRange
from tests.unit.discovery.bare_hosts import disk, host, nic


def proposal(*hostnames: str) -> Proposal:
    names = hostnames or ("db1", "db2", "db3")
    spare = nic("eno2", reaches="untagged")
    decided = decide(
        [
            host(n, spare, nic("eno3", f"10.1.0.{n}/24"), hostname=name, has_bmc=n == 2)
            for n, name in enumerate(names, start=1)
        ]
    )
    assert isinstance(decided, Proposal)
    return decided


def test_the_file_says_what_was_found(tmp_path: Path) -> None:
    free = AddressRange.parse("10.0.0.200-249")
    text = render("c1", proposal(), Ssh(user="ann", key=Path("/home/ann/my key")), free)
    cluster = write(tmp_path / "cluster.yaml", text)
    assert load(tmp_path / "cluster.yaml").cluster == cluster
    assert (cluster.name, cluster.free_addresses, cluster.ssh.user) == ("c1", free, "ann")
    assert cluster.ssh.key == Path("/home/ann/my key")
    assert [node.zone for node in cluster.nodes] == ["db1", "db2", "db3"]
    node = cluster.nodes[1]
    assert (node.disks, node.vm_nic) == ((disk().alias,), "eno2")
    assert str(node.addresses[NetworkName.STORAGE]) == "10.1.0.2"
    assert "# bmc: {address: ADDRESS" in text
    assert cluster.compute_ha is not None
    assert cluster.compute_ha.isolation == "keep"
    assert "\n\n\n" not in text


@pytest.mark.parametrize("pool", [None, "192.168.20.50-99"])
def test_a_vlan_for_the_vms_is_written_down(tmp_path: Path, pool: str | None) -> None:
    network = parse_network("vms", 20, "192.168.20.0/24", pool, dhcp=pool is None)
    text = render("c1", proposal(), Ssh(), None, vm_network=network)
    assert write(tmp_path / "cluster.yaml", text).vm_network == network


def test_names_that_yaml_takes_for_something_else(tmp_path: Path) -> None:
    text = render("c1", proposal("on", "007", "null"), Ssh(), None)
    cluster = write(tmp_path / "cluster.yaml", text)
    assert [node.name for node in cluster.nodes] == ["on", "007", "null"]
    assert cluster.free_addresses is None


def test_a_file_that_is_there_stays(tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text("mine")
    with pytest.raises(UsageError, match="it was not changed"):
        write(file, render("c1", proposal(), Ssh(), None))
    assert file.read_text() == "mine"
    with pytest.raises(UsageError, match="cannot write"):
        write(tmp_path / "none" / "cluster.yaml", render("c1", proposal(), Ssh(), None))


@pytest.mark.parametrize(
    ("number", "text"),
    [
        (1_920_383_410_176, "1.9 TB"),
        (960_197_124_096, "960 GB"),
        (21_474_836_480, "21 GB"),
        (2_000_000, "2 MB"),
        (98_304, "98 kB"),
        (0, "0 kB"),
    ],
)
def test_bytes_are_told_as_makers_of_disks_count_them(number: int, text: str) -> None:
    assert console.size(number) == text
