"""The switches of two hosts carry a network of a project, and leave that of the hosts alone.

Each host has one NIC. Open vSwitch is real, and a program, not the kernel: so it has to find the
other host by its own means. Four namespaces stand for the hosts and for a VM on each.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from sidecars.compute import wire
from sidecars.compute.units import MACS, Host
from tests.contract.sidecars.compute.test_vm_wire import ASK, SERVE
from tests.scripts import install

SCHEMA = "/usr/share/openvswitch/vswitch.ovsschema"
HOSTS = {"a": "10.99.0.1", "b": "10.99.0.2"}
VMS = {"a": "192.168.7.1", "b": "192.168.7.2"}
STOP_SECONDS = 5.0
# What the agent of Neutron does for one other host.
TUNNEL = """
--may-exist add-port br-int tunnel -- set interface tunnel type=vxlan
options:local_ip={here} options:remote_ip={there} options:key=7
-- --may-exist add-port br-int vm
"""
# All who say that they have an address. Argv: our NIC and address, and the one that is looked for.
WHO_HAS = """
import socket, sys, time
own, other = map(socket.inet_aton, sys.argv[2:])
with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(0x0806)) as wire:
    wire.bind((sys.argv[1], 0))
    wire.settimeout(0.2)
    mac = wire.getsockname()[4]
    ask = bytes.fromhex("08060001080006040001")
    wire.send(b"\\xff" * 6 + mac + ask + mac + own + bytes(6) + other)
    found, until = set(), time.monotonic() + 1
    while time.monotonic() < until:
        try:
            frame = wire.recv(100)
        except TimeoutError:
            continue
        if frame[20:22] == b"\\0\\x02" and frame[28:32] == other:
            found.add(frame[22:28].hex(":"))
print(*found)
"""


class Switch:
    """A host with its own Open vSwitch, and the namespace of its VM."""

    def __init__(self, name: str, folder: Path) -> None:
        space = f"bob-{os.getpid()}-{name}"
        self.space, self.vm, self.folder = space, f"{space}-vm", folder
        self.host = Host(name, HOSTS[name], "", kvm=False, datapath="netdev")
        places = (f"OVS_{kind}DIR={folder}" for kind in ("RUN", "DB", "SYSCONF", "LOG"))
        self.inside = ("ip", "netns", "exec", space, "env", *places)
        self.daemons: list[subprocess.Popen[bytes]] = []

    def start(self) -> None:
        """Bring up the network of the host, and the switch."""
        self.folder.mkdir()
        address = f"{self.host.address}/24"
        wire.run("ip", "-n", self.space, "address", "add", address, "dev", "eth0")
        for nic in ("lo", "eth0"):
            wire.run("ip", "-n", self.space, "link", "set", nic, "up")
        base, socket = str(self.folder / "conf.db"), self.folder / "db.sock"
        wire.run("ovsdb-tool", "create", base, SCHEMA)
        self.daemon("ovsdb-server", base, f"--remote=punix:{socket}")
        wire.run(*self.inside, "ovs-vsctl", "--no-wait", "--retry", "--timeout=20", "init")
        self.daemon("ovs-vswitchd", f"unix:{socket}")
        wire.run(
            *self.inside,
            "python3",
            install(wire.__name__, self.folder / "wire.py"),
            *self.host.wire.split(),
        )

    def daemon(self, *argv: str) -> None:
        """One that ends with this test."""
        with (self.folder / f"{argv[0]}.log").open("wb") as log:
            started = subprocess.Popen([*self.inside, *argv, "--pidfile"], stdout=log, stderr=log)
        self.daemons.append(started)

    def join(self, other: Switch) -> None:
        """Put the VM into the network that both hosts share."""
        ends = ("vm", "netns", self.space, "type", "veth", "peer", "name", "eth0")
        wire.run("ip", "link", "add", *ends, "netns", self.vm)
        wire.run("ip", "-n", self.space, "link", "set", "vm", "up")
        wire.run("ip", "-n", self.vm, "link", "set", "eth0", "mtu", "1450", "up")
        address = f"{VMS[self.host.name]}/24"
        wire.run("ip", "-n", self.vm, "address", "add", address, "dev", "eth0")
        finish = "from sidecars.compute import wire; wire.finish_packets('eth0')"
        wire.run("ip", "netns", "exec", self.vm, sys.executable, "-c", finish)
        words = TUNNEL.format(here=self.host.tunnel.ip, there=other.host.tunnel.ip).split()
        wire.run(*self.inside, "ovs-vsctl", "--timeout=20", *words)

    def stop(self) -> None:
        """End what was started."""
        for daemon in reversed(self.daemons):
            daemon.terminate()
            daemon.wait(STOP_SECONDS)


@pytest.fixture(scope="module")
def switches(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Switch, Switch]]:
    folder = tmp_path_factory.mktemp("switches")
    one, two = (Switch(name, folder / name) for name in HOSTS)
    spaces = (one.space, one.vm, two.space, two.vm)
    try:
        for space in spaces:
            wire.run("ip", "netns", "add", space)
        ends = ("eth0", "netns", one.space, "type", "veth", "peer", "name", "eth0")
        wire.run("ip", "link", "add", *ends, "netns", two.space)
        for each in (one, two):
            each.start()
        one.join(two)
        two.join(one)
        yield one, two
    finally:
        for each in (one, two):
            each.stop()
        for space in spaces:
            wire.run("ip", "netns", "delete", space, check=False)


def test_vms_of_a_project_reach_each_other(switches: tuple[Switch, Switch]) -> None:
    one, two = switches
    serve = ["ip", "netns", "exec", two.vm, "python3", "-c", SERVE]
    with subprocess.Popen(serve, stdout=subprocess.PIPE) as server:
        assert server.stdout
        server.stdout.readline()
        said = wire.run("ip", "netns", "exec", one.vm, "python3", "-c", ASK, VMS["b"])
        server.kill()
    assert said.strip() == "50001"


@pytest.mark.parametrize("nic", ["eth0", wire.OUTER])
def test_one_answers_for_each_address(switches: tuple[Switch, Switch], nic: str) -> None:
    """With two answers whoever asks may take that of a device that leads nowhere."""
    one, two = (
        switch.host.address if nic == "eth0" else str(switch.host.tunnel.ip) for switch in switches
    )
    said = wire.run(*switches[0].inside, "python3", "-c", WHO_HAS, nic, one, two)
    assert len(said.split()) == 1
    assert said.startswith(MACS) == (nic == wire.OUTER)
