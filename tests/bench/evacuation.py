"""From a host's power loss to its VM's process on another host, as a timeline.

BOB_TESTS_CLOUD=NAME python -m tests.bench.evacuation [RUNS]
"""

from __future__ import annotations

import json
import re
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from bob.clients.consul.kv import leader_of
from bob.keys import HA_LEADER_KEY
from bob.waiting import wait_for
from tests.lab.clouds import Cloud, given, new_key
from tests.lab.end_state import consul, nomad
from tests.lab.harness import LONG, await_true

RUNS, GOAL = 5, 12
PATIENCE = 900.0
NOVA = re.compile(r"Evacuating instance|Claim successful|Creating image|MessagingTimeout")


def measure(cloud: Cloud, key: str, runs: int = RUNS) -> None:
    """The first run loses the host that leads compute HA."""
    vm = cloud.launch(key)
    migrate(cloud, vm["id"], leaders(cloud)["compute HA"])
    seconds = [lose_host(cloud, vm["id"]) for _ in range(runs)]
    each = ", ".join(f"{one:.1f}" for one in seconds)
    print(f"power loss -> the VM's process runs elsewhere: {each} s (goal {GOAL} s)", flush=True)
    cloud.bob("vm", "rm", vm["name"], "--yes")


def leaders(cloud: Cloud) -> dict[str, str]:
    mgmt = consul(cloud.lab)
    return {
        "Consul": mgmt.operator.raft().leader.name,
        "Nomad": nomad(cloud.lab).operator.raft().leader.name,
        "compute HA": leader_of(mgmt.kv.get(HA_LEADER_KEY)),
    }


def host_of(cloud: Cloud, vm: str) -> str:
    """Its host, once Nova has finished with it."""
    api = cloud.openstack().compute

    def settled() -> str:
        server = api.get_server(vm)
        return server.compute_host if server.status == "ACTIVE" and not server.task_state else ""

    return await_true(settled, what="the VM is active", deadline=PATIENCE)


def migrate(cloud: Cloud, vm: str, host: str) -> None:
    if host_of(cloud, vm) != host:
        cloud.openstack().compute.live_migrate_server(vm, host=host, block_migration="auto")
        await_true(lambda: host_of(cloud, vm) == host, what=f"it is on {host}", deadline=3 * LONG)


def lose_host(cloud: Cloud, vm: str) -> float:
    """Print one timeline; the seconds until the process runs."""
    host, before = host_of(cloud, vm), processes(vm)
    led = [what for what, node in leaders(cloud).items() if node == host]
    began = time.time()
    with cloud.without(host):
        wait_for(lambda: processes(vm) - before, what="QEMU", deadline=PATIENCE, interval=0.2)
        ended = time.time()
        print(f"  0.0  {host} loses power; it led {', '.join(led) or 'nothing'}")
        for moment, text in sorted(events(cloud, host, began)):
            if moment <= ended:
                print(f"{moment - began:5.1f}  {text}")
        print(f"{ended - began:5.1f}  QEMU runs\n", flush=True)
        host_of(cloud, vm)
    return ended - began


def processes(vm: str) -> set[str]:
    """The hosts of a sandbox are processes of this machine."""
    found = set()
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if (process / "comm").read_text().startswith("qemu-system"):
                found |= {process.name} if vm in (process / "cmdline").read_text() else set()
    return found


def events(cloud: Cloud, lost: str, since: float) -> Iterator[tuple[float, str]]:
    """What compute HA and nova-compute logged on the surviving hosts."""
    read = f"journalctl -q -o short-unix --since @{since:.0f} -u computeha -u nova-compute"
    for node in (each.name for each in cloud.lab.sandbox.nodes if each.name != lost):
        for line in cloud.lab.on(node, read).splitlines():
            moment, _, message = line.partition(" ")
            if text := describe(message.partition(": ")[2]):
                yield float(moment), f"{node}: {text}"


def describe(message: str) -> str:
    if not message.startswith("{"):
        return f"nova-compute: {found[0]}" if (found := NOVA.search(message)) else ""
    entry = json.loads(message)
    details = (str(entry[key]) for key in ("stage", "verb", "proof", "error") if entry.get(key))
    return f"compute HA: {', '.join((entry['event'], *details))}"


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as home:
        measure(given() or sys.exit(__doc__), new_key(Path(home)), *map(int, sys.argv[1:2]))
