"""A sandbox whose hosts reach those of another one at a single port, and are reached by nobody."""

from __future__ import annotations

import re
import shutil
import subprocess
import sysconfig
from pathlib import Path

from bob.sandbox.equipment import Equipment
from bob.toolchain.bundle.content import OWN
from tests.lab.harness import Lab

ROOT = Path(__file__).parents[3]
OURS = (*OWN, "examples")
BOB = "PYTHONPATH=/opt/bob/src:/opt/bob/lib python3 -m bob"  # on hosts that are made `with_bob`
PORT = 2222
ROUTER = 250  # of the manager's network: the address behind which the cluster is


def with_bob(layer: Path) -> Equipment:
    """Hosts that have the `bob` command, as a manager's host needs it."""
    source = layer / "opt/bob/src"
    source.mkdir(parents=True)
    for name in OURS:
        shutil.copytree(ROOT / name, source / name, ignore=shutil.ignore_patterns("__pycache__"))
    packages = sysconfig.get_paths()["purelib"]
    subprocess.run(["cp", "-a", packages, layer / "opt/bob/lib"], check=True)
    return Equipment(layers=(str(layer),))


def plug(cluster: Lab, manager: Lab, number: int = 0) -> None:
    """The cluster's router: it hides all hosts behind its address, and lets one port out."""
    here, there = cluster.sandbox.layout, manager.sandbox.layout
    address = re.sub(r"\d+$", str(ROUTER - number), there.bridge_address("mgmt"))
    rules = f"""
        table ip tunnel {{
          chain out {{ type nat hook postrouting priority 100; oifname "wan" masquerade; }}
          chain through {{
            type filter hook forward priority 0;
            iifname "mgmt" oifname "wan" tcp dport != {PORT} drop
            iifname "wan" ct state new drop
          }}
        }}"""
    for command in (
        f"ip link add wan netns {here.netns} type veth peer name lan{number} netns {there.netns}",
        f"ip -n {there.netns} link set lan{number} master mgmt up",
        f"ip -n {here.netns} addr add {address}/24 dev wan",
        f"ip -n {here.netns} link set wan up",
        f"ip netns exec {here.netns} sysctl -qw net.ipv4.ip_forward=1",
    ):
        subprocess.run(command.split(), check=True)
    load = ["ip", "netns", "exec", here.netns, "nft", "-f", "-"]
    subprocess.run(load, input=rules, text=True, check=True)


def route(cluster: Lab, manager: Lab) -> None:
    """Hosts forget their routes when they boot."""
    layout = cluster.sandbox.layout
    there = manager.sandbox.layout.cidr("mgmt")
    for node in layout:
        way = f"ip route replace {there} via {layout.bridge_address('mgmt')}"
        cluster.on(node.name, way)
