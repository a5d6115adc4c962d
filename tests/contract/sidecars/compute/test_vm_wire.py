"""VMs share the NIC of their host: everybody reaches everybody, and the host keeps its network.

Three namespaces stand for the world, a host, and a VM that is the only thing in the host's switch.
"""

from __future__ import annotations

import os
import shlex
import subprocess
from collections.abc import Iterator

import pytest

from sidecars.compute import wire

WORLD, HOST, VM = "10.99.0.1", "10.99.0.2", "10.99.0.3"
VM_MAC = "fa:b0:b0:00:00:01"
IMPORTS = "from ipaddress import IPv4Interface; from sidecars.compute import wire; "
SHARE = f"""{IMPORTS}
wire.plug = print
wire.share('eth0', 'fa:b0:b0', 'netdev', IPv4Interface('198.18.0.2/15'))
"""
# An address is found, a connection made, and more than one packet sent each way.
SERVE = """
import socket
server = socket.create_server(("", 80))
print(flush=True)
while True:
    with server.accept()[0] as client:
        client.sendall(client.recv(9) + b"x" * 50000)
"""
ASK = """
import socket, sys
with socket.create_connection((sys.argv[1], 80), 5) as server:
    server.sendall(b"?")
    print(len(server.makefile("rb").read()))
"""


@pytest.fixture(scope="module")
def spaces() -> Iterator[dict[str, str]]:
    names = {address: f"bob-{os.getpid()}-{address[-1]}" for address in (WORLD, HOST, VM)}
    servers = []
    try:
        for name in names.values():
            wire.run("ip", "netns", "add", name)
        world, host, guest = names.values()
        ends = ("eth0", "netns", host, "type", "veth", "peer", "name", "eth0", "netns", world)
        wire.run("ip", "link", "add", *ends)
        for address, name in ((WORLD, world), (HOST, host)):
            wire.run("ip", "-n", name, "address", "add", f"{address}/24", "dev", "eth0")
            wire.run("ip", "-n", name, "link", "set", "eth0", "up")
        wire.run("ip", "netns", "exec", host, "python3", "-c", SHARE)
        wire.run("ip", "-n", host, "link", "set", wire.PLUG, "netns", guest)
        wire.run("ip", "-n", guest, "link", "set", wire.PLUG, "address", VM_MAC, "up")
        wire.run("ip", "-n", guest, "address", "add", f"{VM}/24", "dev", wire.PLUG)
        for name in names.values():
            argv = ["ip", "netns", "exec", name, "python3", "-c", SERVE]
            servers.append(subprocess.Popen(argv, stdout=subprocess.PIPE))
            assert servers[-1].stdout
            servers[-1].stdout.readline()
        yield names
    finally:
        for server in servers:
            server.kill()
            server.communicate()
        for name in names.values():
            wire.run("ip", "netns", "delete", name, check=False)


@pytest.mark.parametrize(
    ("source", "target"),
    [(a, b) for a in (WORLD, HOST, VM) for b in (WORLD, HOST, VM) if a != b],
)
def test_everybody_reaches_everybody(spaces: dict[str, str], source: str, target: str) -> None:
    wire.run("ip", "-n", spaces[source], "neighbour", "flush", "all")
    said = wire.run("ip", "netns", "exec", spaces[source], "python3", "-c", ASK, target)
    assert said.strip() == "50001"


@pytest.mark.parametrize(
    ("change", "told"),
    [
        ("ip link set eth0 mtu 1400", "the MTU of eth0 has changed"),
        ("ip link set eth0 promisc off", "not promiscuous"),
        ("tc qdisc del dev eth0 clsact", "eth0 has lost a tc filter"),
    ],
)
def test_drift_is_found_and_repaired(change: str, told: str) -> None:
    drift = "print(repr(wire.shared_drift('eth0', 'fa:b0:b0', IPv4Interface('198.18.0.2/15'))))"
    share, look = (shlex.join(["python3", "-c", code]) for code in (SHARE, f"{IMPORTS}{drift}"))
    nic = "mount -t sysfs sysfs /sys; ip link add eth0 type veth peer name far"
    script = f"{nic}; {share} >/dev/null; {look}; {change}; {look}; {share} >/dev/null; {look}"
    said = wire.run("unshare", "--net", "--mount", "sh", "-ec", script)
    before, drifted, after = said.splitlines()
    assert (before, told in drifted, after) == ("''", True, "''")


def test_a_nic_is_given_back(spaces: dict[str, str]) -> None:
    host = spaces[HOST]
    leave = "from sidecars.compute import wire; wire.leave('eth0')"
    wire.run("ip", "netns", "exec", host, "python3", "-c", leave)
    assert "clsact" not in wire.run("ip", "netns", "exec", host, "tc", "qdisc")
    assert wire.WIRE not in wire.run("ip", "-n", host, "link")
    assert wire.run("ip", "netns", "exec", host, "python3", "-c", ASK, WORLD).strip() == "50001"
