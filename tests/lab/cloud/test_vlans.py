"""VMs on the site's VLANs: with addresses from Bob, and from the site's DHCP server."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv4Address
from pathlib import Path

import pytest

from tests.lab import site_vlan
from tests.lab.clouds import BUILD_SECONDS, Cloud, said
from tests.lab.harness import LONG, await_true

pytestmark = [
    pytest.mark.services,
    pytest.mark.alone,
    pytest.mark.full,
    pytest.mark.timeout(2 * BUILD_SECONDS),
]
OFFICE = ("office", "--vlan", "20", "--subnet", "192.168.20.0/24", "--range", "192.168.20.50-99")


@pytest.fixture(scope="module")
def office(cloud: Cloud) -> Iterator[None]:
    with site_vlan.router(cloud.lab.sandbox.layout.machine_link, 20, "192.168.20.1/24"):
        cloud.bob("network", "add", *OFFICE)
        yield
    cloud.bob("network", "rm", "office", "--yes")


def test_what_is_in_use_is_refused_and_a_repeat_changes_nothing(cloud: Cloud, office: None) -> None:
    before = cloud.asked("network", "ls")
    cloud.bob("network", "add", *OFFICE)
    mgmt = cloud.lab.sandbox.layout.cidr("mgmt")
    for vlan, subnet in (("20", "192.168.21.0/24"), ("21", "192.168.20.128/25"), ("21", mgmt)):
        cloud.bob("network", "add", "other", "--vlan", vlan, "--subnet", subnet, "--dhcp", code=2)
    assert cloud.asked("network", "ls") == before
    assert [(each["name"], each["vlan"]) for each in before["networks"]][-1] == ("office", 20)


def test_the_vip_cannot_become_the_address_of_a_vm(cloud: Cloud) -> None:
    (port,) = cloud.openstack().network.ports(fixed_ips=f"ip_address={cloud.shared}")
    assert port.name == "bob-vip"


def test_a_vm_gets_its_address_from_the_sites_dhcp_server(
    cloud: Cloud, key: str, tmp_path: Path
) -> None:
    link = cloud.lab.sandbox.layout.machine_link
    script = tmp_path / "user-data"
    script.write_text("#!/bin/sh\necho grüß >/ran\n")
    with (
        site_vlan.router(link, 30, "192.168.30.1/24") as nic,
        site_vlan.dhcp_server(nic, "192.168.30.100", "192.168.30.110", tmp_path),
    ):
        cloud.bob("network", "add", "lab", "--vlan", "30", "--subnet", "192.168.30.0/24", "--dhcp")
        machine = cloud.launch(key, "--network", "lab", "--user-data", str(script))
        assert 100 <= IPv4Address(machine["address"]).packed[-1] <= 110
        assert (
            cloud.asked("vm", "show", machine["name"])["machines"][0]["address"]
            == machine["address"]
        )
        await_true(
            lambda: said(machine, key, "cat /ran") == "grüß",
            what="its own user data has run", deadline=2 * LONG, interval=5.0,
        )  # fmt: skip
        cloud.bob("network", "rm", "lab", "--yes", code=1)
        cloud.bob("vm", "rm", machine["name"], "--yes")
        cloud.bob("network", "rm", "lab", "--yes")


def test_a_vm_keeps_its_address_through_an_evacuation(cloud: Cloud, office: None, key: str) -> None:
    machine = cloud.launch(key, "--network", "office")
    assert machine["address"].startswith("192.168.20.")
    assert said(machine, key, "echo kept | sudo tee /kept && sudo sync") == "kept"

    cloud.lab.on(machine["host"], "tc qdisc del dev eth0 clsact")
    await_true(
        lambda: said(machine, key, "hostname"), what="the tc filters are back", deadline=LONG
    )

    with cloud.without(machine["host"]):
        await_true(
            lambda: said(machine, key, "cat /kept") == "kept",
            what="it answers at the same address", deadline=LONG, interval=2.0,
        )  # fmt: skip
        (now,) = cloud.asked("vm", "show", machine["name"])["machines"]
    assert now["host"] != machine["host"]
    assert now["address"] == machine["address"]
    cloud.bob("vm", "rm", machine["name"], "--yes")
