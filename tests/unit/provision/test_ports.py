"""Ports between hosts: who has to knock where, what a shut one means, and real knocks."""

from __future__ import annotations

import socket
import subprocess
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from bob.provision.host import ports
from bob.provision.host.port_findings import (
    BULK,
    HERE,
    REFUSED,
    SILENT,
    Endpoint,
    ProbeListener,
    judge,
)
from bob.provision.host.ports import partners
from inventory import Cluster
from tests.unit.provision.local_host import Here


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


def endpoint(host: str, port: int, protocol: str = "tcp", network: str = "mgmt") -> Endpoint:
    net = {"mgmt": 1, "storage": 2}[network]
    return Endpoint(host, network, f"10.{net}.0.{host[1:]}", protocol, port)


def test_in_a_small_cluster_everybody_knocks_at_everybody() -> None:
    assert partners(["a", "b", "c"], ["a"]) == {"a": ("b", "c"), "b": ("a", "c"), "c": ("a", "b")}


def test_in_a_large_cluster_each_host_is_tried_by_some_and_each_server_by_all() -> None:
    names = [f"n{i}" for i in range(100)]
    found = partners(names, names[:5])
    assert all(set(names[:5]) - {who} <= set(others) for who, others in found.items())
    assert max(map(len, found.values())) <= 12
    tried_by = [sum(name in others for others in found.values()) for name in names]
    assert min(tried_by) >= 7


GUARDS = {
    "n1": ProbeListener(),
    "n2": ProbeListener(frozenset({endpoint("n2", 8300), endpoint("n2", 8301, "udp")})),
}


def findings(
    cluster: Cluster, shut: dict[str, dict[Endpoint, str]], firewall: str = "", by: str = "n2"
) -> list[str]:
    """What is found when the doors of n2 are shut like this."""
    listeners = GUARDS | {by: ProbeListener(GUARDS[by].mine, firewall)}
    every = [endpoint("n2", 8300), endpoint("n2", 8301, "udp"), endpoint("n2", 22)]
    tried = {"n1": every, "n3": every}
    return [str(finding) for finding in judge(cluster, listeners, shut, tried)]


def test_a_firewall_is_named_with_ports_direction_and_command(cluster: Cluster) -> None:
    shut = {endpoint("n2", 8300): SILENT, endpoint("n2", 8301, "udp"): REFUSED}
    where = "on the mgmt network at TCP 8300 and UDP 8301"
    (found,) = findings(cluster, {"n1": shut, "n3": shut}, "nft inet filter input")
    assert found.startswith(
        f"n2: accepts no connections {where} (as root on n2: nft insert rule inet filter input "
    )
    (found,) = findings(cluster, {"n1": shut}, "ufw")
    assert found == f"n2: n1 cannot connect {where} (as root on n2: ufw allow from 10.1.0.0/24)"


def test_one_command_opens_all_networks(cluster: Cluster) -> None:
    every = {endpoint("n2", 8300, network=net): SILENT for net in ("mgmt", "storage")}
    listeners = {"n2": ProbeListener(frozenset(every), "nft inet filter input")}
    shut = {"n1": every, "n3": every}
    (found,) = judge(cluster, listeners, shut, shut)
    assert found.problem == (
        "accepts no connections on the mgmt network at TCP 8300, on the storage network at TCP 8300"
    )
    assert "input ip saddr { 10.1.0.0/24, 10.2.0.0/24 } accept, and add it" in found.cure


@pytest.mark.parametrize(
    ("firewall", "cure"),
    [
        ("firewalld", "firewall-cmd --permanent --zone=trusted --add-source=10.1.0.0/24 && "),
        ("iptables", "iptables -I INPUT -s 10.1.0.0/24 -j ACCEPT"),
        ("", "look for a firewall on n1, on n2 or between them"),
    ],
)
def test_each_firewall_has_its_own_command(cluster: Cluster, firewall: str, cure: str) -> None:
    (found,) = findings(cluster, {"n1": {endpoint("n2", 8300): SILENT}}, firewall)
    assert cure in found


def test_a_firewall_for_what_goes_out_is_looked_for_too(cluster: Cluster) -> None:
    (found,) = findings(cluster, {"n1": {endpoint("n2", 8300): SILENT}}, "iptables", by="n1")
    assert "check the outbound rules on n1" in found


def test_a_network_where_not_even_ssh_answers_is_cut(cluster: Cluster) -> None:
    shut = dict.fromkeys(
        [endpoint("n2", 8300), endpoint("n2", 8301, "udp"), endpoint("n2", 22)], SILENT
    )
    assert findings(cluster, {"n1": shut}) == [
        "n1: cannot reach n2 on the mgmt network (check cables, VLAN, routes and firewall)"
    ]
    assert "on n2: ufw allow from" in findings(cluster, {"n1": shut}, "ufw")[0]


def test_ssh_may_be_for_people_alone(cluster: Cluster) -> None:
    assert findings(cluster, {"n1": {endpoint("n2", 22): SILENT}}) == []
    (found,) = findings(cluster, {"n1": {endpoint("n2", 22): SILENT, endpoint("n2", 8300): SILENT}})
    assert found.startswith("n2: n1 cannot connect on the mgmt network at TCP 8300 (")


def test_a_port_where_nobody_listens_is_not_shut(cluster: Cluster) -> None:
    assert (
        findings(cluster, {"n1": {endpoint("n2", 4646): REFUSED, endpoint("n2", 22): REFUSED}})
        == []
    )


def test_the_operators_machine_has_to_get_in_too(cluster: Cluster) -> None:
    (found,) = findings(cluster, {HERE: {endpoint("n2", 8300): SILENT}}, "ufw")
    assert found.startswith("n2: this workstation cannot connect on the mgmt network at TCP 8300 (")


def test_a_way_that_ends_large_packets_alone_is_named_once(cluster: Cluster) -> None:
    bulk = [endpoint(host, 8300, BULK, "storage") for host in ("n1", "n3")]
    (found,) = findings(cluster, {"n2": dict.fromkeys(bulk, SILENT)})
    assert found.startswith("n2: its large packets do not reach n1, n3 on the storage network (")
    assert "ip link set NIC mtu" in found
    both = {endpoint("n2", 8300): SILENT, endpoint("n2", 8300, BULK): SILENT}
    assert "large" not in "".join(findings(cluster, {"n1": both}))


def free_port() -> int:
    with socket.socket() as one:
        one.bind(("127.0.0.1", 0))
        return int(one.getsockname()[1])


def test_a_host_hears_those_who_knock(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ports, "KNOCKING", str(tmp_path / "pid"))
    monkeypatch.setattr(ports, "_FIREWALL", "")
    host: Any = Here(tmp_path)
    tcp, udp, busy = (
        Endpoint("n1", "mgmt", "127.0.0.1", protocol, free_port())
        for protocol in ("tcp", "udp", "tcp")
    )
    heap = replace(tcp, protocol=BULK)
    with socket.create_server(("127.0.0.1", busy.port)):
        assert ports.listen(host, [tcp, udp, busy]) == ProbeListener(frozenset({tcp, udp}))
        assert ports.probe(host, [tcp, udp, busy, heap]) == {}
        assert ports.probe_from_here([tcp, busy]) == {}
        ports.close(host)
    assert ports.probe(host, [tcp, udp]) == {tcp: REFUSED, udp: REFUSED}
    assert ports.probe_from_here([tcp]) == {tcp: REFUSED}
    assert not (tmp_path / "pid").exists()


def test_who_is_told_to_stop_at_once_stops(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ports, "KNOCKING", str(tmp_path / "pid"))
    monkeypatch.setattr(ports, "_FIREWALL", "")
    host: Any = Here(tmp_path)
    place = Endpoint("n1", "mgmt", "127.0.0.1", "tcp", free_port())
    for _ in range(20):
        assert ports.listen(host, [place]).mine
        ports.close(host)
        assert ports.probe_from_here([place]) == {place: REFUSED}


def test_data_that_never_arrives_is_noticed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Whoever has no room for it confirms it as little as a switch that drops it."""
    monkeypatch.setattr(ports, "PATIENCE", 1.0)
    host: Any = Here(tmp_path)
    with socket.socket() as small:
        small.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
        small.bind(("127.0.0.1", 0))
        small.listen()
        place = Endpoint("n1", "mgmt", "127.0.0.1", "tcp", small.getsockname()[1])
        heap = replace(place, protocol=BULK)
        assert ports.probe(host, [place, heap]) == {heap: SILENT}


def test_the_listener_of_a_killed_run_is_stopped(tmp_path, monkeypatch):
    monkeypatch.setattr(ports, "KNOCKING", str(tmp_path / "pid"))
    monkeypatch.setattr(ports, "_FIREWALL", "")
    host, place = Here(tmp_path), Endpoint("n1", "mgmt", "127.0.0.1", "tcp", free_port())
    assert ports.listen(host, [place]).mine == {place}
    host.run(ports.stop_listener(ports.KNOCKING, grace=1))
    assert ports.probe_from_here([place]) == {place: ports.REFUSED}


def test_a_process_with_a_reused_pid_is_left_alone(tmp_path):
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as other:
        (tmp_path / "pid").write_text(str(other.pid))
        Here(tmp_path).run(ports.stop_listener(str(tmp_path / "pid")))
        assert other.poll() is None
