"""The network probe of `bob verify`, between namespaces on a bridge."""

import json
import os
import subprocess
import sys

import pytest

from bob.machine.programs import run
from bob.verify import decide

HOSTS = ("n1", "n2", "n3")
SWITCH = f"bob-{os.getpid()}-switch"
PROBE = f"""
import json, sys
from bob.verify import frames
frames.SECONDS, own = 3.0, sys.argv[1]
lanes = [frames.Lane("mgmt", "eth0", 0, 1500), frames.Lane("vms", "eth0", 20, 1500)]
print(flush=True), input()
heard = frames.exchange("token", own, [each for each in {HOSTS} if each != own], lanes)
print(json.dumps({{lane: {{"mtu": 1500, "heard": heard[lane]}} for lane in heard}}))
"""
NO_VLAN = (
    "tc qdisc add dev n3 clsact; tc filter add dev n3 ingress protocol 802.1q u32 "
    "match u32 0 0 action mirred egress redirect dev lo"
)


@pytest.fixture
def switch():
    spaces = [SWITCH, *(f"{SWITCH}-{name}" for name in HOSTS)]
    try:
        for space in spaces:
            run("ip", "netns", "add", space)
        run("ip", "-n", SWITCH, "link", "add", "sw", "up", "type", "bridge")
        for name, space in zip(HOSTS, spaces[1:], strict=True):
            port = f"link add {name} up master sw type veth peer name eth0 netns {space}"
            run("ip", "-n", SWITCH, *port.split())
            run("ip", "-n", space, "link", "set", "eth0", "up")
        yield
    finally:
        for space in spaces:
            run("ip", "netns", "delete", space, check=False)


@pytest.mark.parametrize(
    ("fault", "mgmt", "vms"),
    [
        (":", "3 hosts, MTU 1500", "3 hosts, MTU 1500"),
        ("ip link set n2 mtu 1400", *["frames of 1500 bytes do not pass to or from n2"] * 2),
        (NO_VLAN, "3 hosts, MTU 1500", "no frames pass to or from n3"),
    ],
)
def test_it_names_the_host_whose_port_is_wrong(switch, fault, mgmt, vms):
    run("ip", "netns", "exec", SWITCH, "sh", "-ec", fault)
    probes = {
        name: subprocess.Popen(
            ["ip", "netns", "exec", f"{SWITCH}-{name}", sys.executable, "-c", PROBE, name],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1,
        )
        for name in HOSTS
    }  # fmt: skip
    for probe in probes.values():
        probe.stdout.readline()
    for probe in probes.values():
        probe.stdin.write("\n")
    answers = {name: json.loads(probe.communicate(timeout=60)[0]) for name, probe in probes.items()}
    assert [each.detail for each in decide.networks([answers])] == [mgmt, vms]
