"""Every reason to refuse a host, as a table."""

from __future__ import annotations

import dataclasses
from collections import defaultdict
from ipaddress import IPv4Address
from typing import Any

import pytest

from bob.provision import agents, host_report
from bob.provision.host import fitness
from bob.provision.host.fitness import judge
from bob.provision.host_report import HostReport, Listener
from inventory import Cluster
from inventory.model import VmNetwork

CLAIM = "c1 01ABC"
(OTHER,) = set(fitness.ARCHITECTURES) - {fitness.OURS}


@pytest.fixture
def cluster() -> Cluster:
    return Cluster.model_validate(
        {
            "cluster": "c1",
            "networks": {"mgmt": {"cidr": "10.1.0.0/24"}, "storage": {"cidr": "10.2.0.0/24"}},
            "nodes": [
                {"name": f"n{i}", "addresses": {"mgmt": f"10.1.0.{i}", "storage": f"10.2.0.{i}"}}
                for i in (1, 2, 3)
            ],
        }
    )


def healthy(name: str) -> HostReport:
    number = name[1:]
    return HostReport(
        name=name,
        uid=0,
        os="debian 12",
        arch=fitness.OURS,
        hostname=name,
        machine_id=f"id-{name}",
        pid1="systemd",
        claim="",
        python="3.11",
        clock_offset=0.0,
        commands=frozenset(host_report.COMMANDS),
        disks=dict.fromkeys(host_report.DISKS, 10**11),
        writable=frozenset(host_report.DISKS),
        nics={IPv4Address(f"10.1.0.{number}"): "eth0", IPv4Address(f"10.2.0.{number}"): "eth1"},
        listeners=frozenset({Listener("tcp", None, 22)}),
        resolver=host_report.Resolver(),
    )


def findings(cluster: Cluster, **changed: Any) -> list[str]:
    """What is found when the host n2 differs from a healthy one in this."""
    reports = {node.name: healthy(node.name) for node in cluster.nodes}
    reports["n2"] = dataclasses.replace(reports["n2"], **changed)
    ports = {node.name: agents.listeners(cluster, node, server=True) for node in cluster.nodes}
    return [str(finding) for finding in judge(cluster, reports, CLAIM, ports) if finding.fatal]


def test_healthy_hosts_are_fit(cluster: Cluster) -> None:
    assert findings(cluster) == []


@pytest.mark.parametrize(
    ("changed", "problem"),
    [
        ({"uid": 1000}, "cannot become root"),
        ({"wiping": True, "claim": CLAIM}, "is being wiped"),
        ({"claim": "other 01XYZ"}, "already belongs to cluster 'other' (remove it from"),
        (
            {"claim": "c1 01OTHER"},
            "already belongs to cluster 'c1' (if that cluster is still running",
        ),
        ({"os": "debian 11"}, "runs debian 11"),
        ({"os": "fedora 41"}, "runs fedora 41"),
        ({"arch": "riscv64"}, "has the architecture riscv64"),
        (
            {"arch": OTHER},
            f"has the architecture {OTHER}, but the binaries are for {fitness.OURS} (run Bob on",
        ),
        ({"pid1": "runit"}, "PID 1 is runit"),
        (
            {"python": ""},
            "has an incomplete Python; 3.11 or newer is required (apt install python3)",
        ),
        ({"python": "3.9"}, "has Python 3.9; 3.11 or newer is required"),
        ({"commands": frozenset(host_report.COMMANDS) - {"tar"}}, "lacks tar"),
        ({"clock_offset": 60.0}, "its clock differs from the others' by +60 s"),
        ({"clock_offset": -61.0}, "its clock differs from the others' by -61 s"),
        ({"machine_id": "id-n1"}, "has the same /etc/machine-id as n1"),
        ({"nics": {}}, "has no NIC with its mgmt address 10.1.0.2"),
        ({"disks": {"/opt": 10**6, "/var/lib": 10**11, "/etc": 10**11}}, "/opt has 0.00 GB free"),
        ({"writable": frozenset({"/opt", "/etc"})}, "/var/lib is not writable"),
        ({"noexec": (("/var/lib", "/var"),)}, "binaries in /var/lib cannot run: /var is"),
        ({"listeners": frozenset({Listener("tcp", None, 8300)})}, "port 8300/tcp of consul-mgmt"),
        (
            {"listeners": frozenset({Listener("udp", IPv4Address("127.0.0.1"), 53, "dnsmasq")})},
            "port 53/udp of consul-mgmt is in use by dnsmasq (stop the process that listens on",
        ),
    ],
)
def test_an_unfit_host_is_named(cluster: Cluster, changed: dict[str, Any], problem: str) -> None:
    found = findings(cluster, **changed)
    assert any(line.startswith(f"n2: {problem}") for line in found), found
    assert all(line.startswith("n2: ") for line in found)
    assert all("(" in line for line in found), "every finding says what to do"


@pytest.mark.parametrize(
    "changed",
    [
        {"clock_offset": 4.0},
        {"claim": CLAIM, "listeners": frozenset({Listener("tcp", None, 8300)})},
        {"claim": CLAIM, "noexec": (("/var/lib", "/var"),)},
        {"listeners": frozenset({Listener("tcp", IPv4Address("10.9.9.9"), 8300)})},
        {"listeners": frozenset({Listener("udp", None, 8300)})},
        {"commands": frozenset(host_report.COMMANDS) - {"docker"}},
        {"docker_off": True},
        {"hostname": "localhost"},
        {"nics": {IPv4Address(f"10.{net}.0.{n}"): f"eth{net}" for net in (1, 2) for n in (77, 2)}},
        {"os": "debian 13", "python": "3.13"},
    ],
)
def test_what_does_no_harm_is_no_reason(cluster: Cluster, changed: dict[str, Any]) -> None:
    assert findings(cluster, **changed) == []


def test_networks_that_share_one_cable_are_told_once(cluster: Cluster) -> None:
    vlans = frozenset({("eth0", "bond0"), ("eth1", "bond0"), ("bond0", "p1"), ("bond0", "p2")})
    reports = {
        node.name: dataclasses.replace(healthy(node.name), lower=vlans) for node in cluster.nodes
    }
    (found,) = judge(cluster, reports, CLAIM, {node.name: () for node in cluster.nodes})
    assert not found.fatal
    assert found.problem.startswith("all its networks use p1, p2, as on 2 other hosts")


@pytest.mark.parametrize(
    ("hours", "said"),
    [
        (1, ""),
        (-11, ""),
        (100, "this workstation: its clock differs from the hosts' by -100 h"),
        (-24 * 365, "+8760 h"),
    ],
)
def test_an_operators_clock_matters_only_when_certificates_do(
    cluster: Cluster, hours: int, said: str
) -> None:
    reports = {
        node.name: dataclasses.replace(healthy(node.name), clock_offset=hours * 3600.0)
        for node in cluster.nodes
    }
    found = judge(cluster, reports, CLAIM, {node.name: () for node in cluster.nodes})
    assert said in "".join(map(str, found))
    assert bool(found) == bool(said)


def test_hosts_that_all_gave_no_answer_are_no_reason(cluster: Cluster) -> None:
    nobody = cluster.model_copy(update={"nodes": ()})
    assert judge(nobody, {}, CLAIM, {}) == ()


def test_a_program_in_the_way_of_several_units_is_named_once(cluster: Cluster) -> None:
    found = findings(cluster, listeners=frozenset({Listener("tcp", None, 8301)}))
    cure = "(stop the process that listens on *:8301)"
    assert found == [f"n2: port 8301/tcp of consul-mgmt, consul-storage is in use {cure}"]


def test_a_report_is_read_from_the_output_of_the_script() -> None:
    answer = (
        "clock\t1000.5\nuid\t0\nos\tdebian 12\narch\tx86_64\nhostname\tn1\nmachine_id\tabc\n"
        "pid1\tsystemd\nclaim\tc1 01ABC\npython\t3.11\n"
        "resolved\t../run/systemd/resolve/stub-resolv.conf\n"
        "command\ttar\ncommand\tdocker\ndisk\t/opt 1000\nwritable\t/opt\n"
        "resolver\tnameserver 10.0.0.2\nresolver\tdomain\texample.org\naddress\teth0 10.1.0.1\n"
        "noexec\t/var/lib /var\nprogram\ttcp 8080 my proxy\n"
        "listen\ttcp 0100007F:1F90\nlisten\ttcp6 00000000000000000000000000000000:0016\n"
        "listen\tudp 00000000:0035\nlisten\ttcp6 00000000000000000000000001000000:0050\n"
    )
    report = host_report.parse("n1", answer, sent=999.0, received=1000.0)
    assert report.clock_offset == 0.5
    assert report.python == "3.11"
    assert report.commands == {"tar", "docker"}
    assert report.disks == {"/opt": 1_024_000}
    assert report.nics == {IPv4Address("10.1.0.1"): "eth0"}
    assert report.listeners == {
        Listener("tcp", IPv4Address("127.0.0.1"), 8080),
        Listener("tcp", None, 22),
        Listener("udp", None, 53),
    }
    assert {one.program for one in report.listeners} == {"my proxy", ""}
    assert report.noexec == (("/var/lib", "/var"),)
    assert report.resolver.upstream == ("10.0.0.2",)
    assert report.resolver.search == ("example.org",)
    assert report.resolver.resolved


@pytest.mark.parametrize(
    ("nic", "refused"),
    [("eth0", True), ("bond0", True), ("p1", True), ("bond0.20", False), ("p3", False)],
)
def test_a_vm_nic_must_carry_no_address_of_its_node(cluster, nic, refused):
    lower = frozenset({("eth0", "bond0"), ("bond0.20", "bond0"), ("bond0", "p1")})
    node = cluster.node("n1").model_copy(update={"vm_nic": nic})
    found = fitness.judge_host(node, dataclasses.replace(healthy("n1"), lower=lower), CLAIM, ())
    expected = f"vm_nic {nic} carries the node's address 10.1.0.1 (on eth0)"
    assert [each.problem for each in found if each.fatal] == [expected] * refused


def told(cluster: Cluster, **changed: Any) -> list[tuple[bool, str]]:
    reports = {node.name: healthy(node.name) for node in cluster.nodes}
    reports["n2"] = dataclasses.replace(reports["n2"], **changed)
    nodes = tuple(node.model_copy(update={"roles": ("compute",)}) for node in cluster.nodes)
    found = judge(cluster.model_copy(update={"nodes": nodes}), reports, CLAIM, defaultdict(list))
    return [(each.fatal, each.problem) for each in found]


@pytest.mark.parametrize(
    ("changed", "problem"),
    [
        ({"emulates": True}, "has no KVM"),
        ({"unsynchronized": True}, "its clock is not synchronized"),
        ({"clock_offset": 2.5}, "too much for Ceph"),
        ({"disks": dict.fromkeys(host_report.DISKS, 5 * 10**9)}, "/var/lib has 5.0 GB free"),
    ],
)
def test_what_would_hurt_a_cloud_is_a_warning(cluster, changed, problem):
    ((fatal, said),) = told(cluster, **changed)
    assert (fatal, problem in said) == (False, True)


@pytest.mark.parametrize(
    ("vlan", "stack", "problem"),
    [
        (20, {"eth0": ("bond0", 10)}, ""),
        (10, {"eth0": ("bond0", 10)}, "uses VLAN 10 on bond0 itself"),
        (11, {"eth0.11": ("eth0", 11)}, "uses VLAN 11 on eth0 itself"),
        (11, {"eth1": ("eth9", 11)}, ""),
        (20, {"eth0": ("outer", 10), "outer": ("bond0", 5)}, "outer is a VLAN interface"),
    ],
)
def test_the_vms_vlan_must_fit_each_host(cluster, vlan, stack, problem):
    network = VmNetwork(vlan=vlan, subnet="10.20.0.0/24")
    found = told(
        cluster.model_copy(update={"vm_network": network}),
        lower=frozenset((nic, below) for nic, (below, _) in stack.items()),
        vlans={nic: ident for nic, (_, ident) in stack.items()},
    )
    assert [(fatal, said[: len(problem)]) for fatal, said in found] == [(True, problem)] * bool(
        problem
    )
