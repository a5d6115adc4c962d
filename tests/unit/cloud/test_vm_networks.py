"""Which VLANs may be added, and how a VM on one gets its address."""

from __future__ import annotations

from email import message_from_string
from ipaddress import IPv4Address, IPv4Network

import pytest

from bob.cloud import site_dhcp
from bob.cloud.defaults import site_of
from bob.cloud.networks import Network, conflicts
from bob.errors import UsageError
from inventory import Cluster
from inventory.model import VmNetwork

CLUSTER = Cluster.model_validate({
    "cluster": "c1",
    "networks": {"mgmt": {"cidr": "10.1.0.0/24"}},
    "free_addresses": "10.1.0.190-10.1.0.249",
    "nodes": [{"name": f"n{i}", "addresses": {"mgmt": f"10.1.0.{i}"}} for i in (11, 12, 13)],
})  # fmt: skip
OTHERS = [
    Network("1", "lan", None, IPv4Network("10.1.0.0/24")),
    Network("2", "office", 20, IPv4Network("192.168.20.0/24")),
]
HOSTS = [{"name": "n11", "vlans": [40], "trunk": True}]
WANTED = {"name": "lab", "vlan": 30, "subnet": "192.168.30.0/24"}
MAC = "fa:b0:b0:01:02:03"


def reasons(hosts=HOSTS, **changed):
    wanted = VmNetwork.model_validate(WANTED | changed)
    return "\n".join(conflicts(wanted, OTHERS, CLUSTER, hosts, "10.1.0.200"))


def test_a_free_vlan_is_taken():
    assert reasons() == reasons(range="192.168.30.2-192.168.30.254") == ""


@pytest.mark.parametrize(
    ("changed", "reason"),
    [
        ({"name": "office"}, "the network office already exists"),
        ({"vlan": 20}, "VLAN 20 is in use by the network office"),
        ({"vlan": 40}, "VLAN 40 is in use by the host n11"),
        ({"subnet": "192.168.0.0/16"}, "overlaps 192.168.20.0/24 of the network office"),
        ({"subnet": "198.18.4.0/24"}, "of the overlay"),
        ({"range": "192.168.30.1-192.168.30.9"}, "the gateway"),
        ({"range": "192.168.30.9-192.168.30.255"}, "broadcast address"),
        ({"range": "192.168.31.9-192.168.31.20"}, "is not inside 192.168.30.0/24"),
        ({"gateway": "192.168.31.1"}, "is not a host address"),
        ({"subnet": "10.1.0.0/24", "range": "10.1.0.5-10.1.0.11"}, "the address of n11"),
        ({"subnet": "10.1.0.0/24", "range": "10.1.0.199-10.1.0.201"}, "the address of the VIP"),
        ({"hosts": [{"name": "n11", "trunk": False}]}, "give it a vm_nic"),
    ],
)
def test_it_is_refused(changed, reason):
    assert reason in reasons(**changed)


def test_a_range_that_was_extended_at_its_start_leaves_out_the_vip():
    assert site_of(CLUSTER, vip="10.1.0.200").pools == [
        {"start": "10.1.0.191", "end": "10.1.0.199"},
        {"start": "10.1.0.201", "end": "10.1.0.249"},
    ]


def test_free_addresses_may_not_hold_the_router():
    with pytest.raises(UsageError, match="the gateway"):
        site_of(CLUSTER, router="10.1.0.222")


def test_the_address_is_the_last_one_of_that_nic_in_the_subnet():
    console = f"{MAC} inet 192.168.30.7\nother 192.168.30.8\n{MAC} 999.1.1.1 192.168.30.9 10.0.0.1"
    assert site_dhcp.address_in(console, MAC, IPv4Network("192.168.30.0/24")) == "192.168.30.9"
    assert site_dhcp.address_in(console, MAC, IPv4Network(IPv4Address(1))) == ""


def test_the_users_data_stays_whole_behind_the_boot_hook():
    given = "#cloud-config\nhostname: größe\n".encode()
    text = site_dhcp.with_boot_hook(given, MAC).decode()  # cloud-init parses it as text
    hook, kept = message_from_string(text).get_payload()
    assert hook.get_content_type() == "text/cloud-boothook"
    assert MAC.encode() in hook.get_payload(decode=True)
    assert kept.get_payload(decode=True) == given
