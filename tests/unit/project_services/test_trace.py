"""`bob network trace` on a project behind a router, and on two VLANs."""

from dataclasses import replace

import pytest

from bob.project_services import firewalls
from bob.project_services.trace import sense, walk
from bob.project_services.trace.model import Topology, Trace
from bob.vms.rules import Rule

SUBNETS = {"lan": "10.0.0", "lab": "10.9.0", "own": "172.30.0"}


def port(name, network, number, **more):
    address = {"subnet_id": network, "ip_address": f"{SUBNETS[network]}.{number}"}
    return name, {
        "id": name, "device_id": name, "device_owner": "compute:nova", "project_id": "p",
        "network_id": network, "fixed_ips": [address], "status": "ACTIVE",
        "security_groups": ["web"], "port_security_enabled": True, "binding:host_id": f"n{number}",
    } | more  # fmt: skip


def rule(protocol, number, **more):
    return Rule(protocol, number, number, "0.0.0.0/0").document() | {"remote_group_id": None} | more


def vlan(name, number):
    kind = {"provider:physical_network": "x", "provider:network_type": "vlan"}
    return kind | {"name": name, "provider:segmentation_id": number}


PORTS = dict([
    port("a", "own", 2), port("b", "own", 3), port("off", "own", 4, status="DOWN"),
    port("r", "own", 1, device_owner="network:router_interface"),
    port("x", "lan", 2), port("y", "lan", 3), port("z", "lab", 2),
])  # fmt: skip
RULES = [
    rule("tcp", 80),
    rule("tcp", 5432, remote_group_id="web"),
    rule(None, None, direction="egress"),
]
GATEWAY = {
    "enable_snat": True,
    "external_fixed_ips": [{"subnet_id": "lan", "ip_address": "10.0.0.50"}],
}
FORWARD = {
    "id": "f",
    "external_port": 8080,
    "internal_port": 80,
    "protocol": "tcp",
    "internal_port_id": "b",
}
FLOATING = {"id": "i", "router_id": "r", "port_id": None, "fixed_ip_address": None}
KNOWN = Topology(
    PORTS,
    {
        name: {
            "network_id": name,
            "cidr": f"{e}.0/24",
            "host_routes": [],
            "gateway_ip": f"{e}.1" * (name != "lab"),
        }
        for name, e in SUBNETS.items()
    },
    {"lan": vlan("lan", 20), "lab": vlan("lab", 30), "own": {"name": "own"}},
    {
        "r": {
            "id": "r",
            "name": "r",
            "project_id": "p",
            "admin_state_up": True,
            "routes": [],
            "external_gateway_info": GATEWAY,
        }
    },
    {"web": {"name": "web", "security_group_rules": RULES}},
    [
        FLOATING
        | {"floating_ip_address": "10.0.0.51", "port_id": "a", "fixed_ip_address": "172.30.0.2"},
        FLOATING | {"floating_ip_address": "10.0.0.52", "port_forwardings": [FORWARD]},
    ],
    {name: name for name in PORTS if name != "r"},
)


def traced(line, known=KNOWN):
    source, target, number = line.split()
    return Trace.of(walk.hops(known, source, target, walk.parse_port(number)))


@pytest.mark.parametrize(
    ("line", "passes", "said"),
    [
        ("a b 5432", True, "the group web allows 5432/tcp from 172.30.0.2"),
        ("a b 80/udp", False, "bob vm open b 80/udp"),
        ("a b ping", False, "no rule allows ping"),
        ("a off 80", False, "it is stopped"),
        ("a 172.30.0.99 80", False, "no VM has the address"),
        ("a x 5432", False, "5432/tcp from 10.0.0.51"),
        ("b x 80", True, "80/tcp from 10.0.0.50"),
        ("x b 80", True, "translates 10.0.0.52 to 172.30.0.3:80"),
        ("x b 22", False, "not forwarded"),
        ("10.0.0.7 10.0.0.52 22", False, "forwards no port 22"),
        ("192.0.2.1 a 80", None, "your router must forward"),
        ("a 192.0.2.1 443", None, "must forward 10.0.0.51 to 192.0.2.1"),
        ("z x 80", False, "lab (VLAN 30): it has no gateway"),
        ("x z 80", False, "replies have no route"),
    ],
)
def test_a_trace(line, passes, said):
    assert traced(line).passes is passes
    assert said in str(traced(line))


def test_the_first_firewall_rule_decides_and_only_for_routed_traffic():
    rules = firewalls.parse("allow", "70-90", "10.0.0.2", "") + firewalls.parse(
        "deny", "any", "", ""
    )
    chain = [each | {"id": str(number)} for number, each in enumerate(rules)]
    known = replace(KNOWN, chains={"r": {"in": chain, "out": []}})
    found = [traced(each, known) for each in ("x b 80", "y b 80", "a b 80", "a x 80")]
    assert [each.passes for each in found] == [True, False, True, False]
    assert "rule 1, deny any" in found[1].summary


def test_a_vlan_that_the_switch_lacks():
    hops = [sense.tested(each, lambda vlan, _: vlan != 20) for each in traced("x y 80").hops]
    assert (
        "lan (VLAN 20): your switch does not carry it between n2 and n3" in Trace.of(hops).summary
    )
