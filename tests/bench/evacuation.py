"""From a host's power loss until its VMs' processes run elsewhere, and the host's return.

BOB_TESTS_CLOUD=NAME python -m tests.bench.evacuation [HOST...]

Each host is lost with one VM, and the last one with ten too. L is Nova's time from the request for
a new VM until its QEMU runs.
"""

from __future__ import annotations

import json
import os
import re
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from statistics import median

from keystoneauth1.exceptions import ClientException

from bob.clients.consul.kv import leader_of
from bob.cloud import defaults
from bob.keys import HA_LEADER_KEY
from bob.waiting import wait_for
from tests.lab import tiny_guest
from tests.lab.clouds import Cloud, given, new_key
from tests.lab.end_state import consul, nomad
from tests.lab.everyday import forget_failures, removing_new_vms, tiny
from tests.lab.harness import LONG, await_true, power

LAUNCHES, MANY = 3, 10
PATIENCE = 900.0
NOVA = re.compile(r"Evacuating instance|Claim successful|Creating image|MessagingTimeout")
APIS = {"compute": "/flavors?limit=1", "network": "/networks?limit=1", "image": "/images?limit=1"}


def measure(cloud: Cloud, key: str, hosts: Sequence[str] = ()) -> None:
    names = hosts or [each.name for each in cloud.lab.sandbox.nodes]
    with room_for_many(cloud), removing_new_vms(cloud):
        (vm,) = tiny(cloud, key)
        launch = launch_seconds(cloud)
        for host in names:
            migrate(cloud, vm["id"], host)
            one = lose_host(cloud, host, [vm["id"]])
            print(f"{host}: QEMU runs after {one:.1f} s (goal {10 + 1.5 * launch:.1f})", flush=True)
        migrate(cloud, vm["id"], names[-1])
        vms = [vm["id"], *(create(cloud, names[-1])[0] for _ in range(MANY - 1))]
        for each in vms:
            host_of(cloud, each)
        last = lose_host(cloud, names[-1], vms)
        print(f"the last of {MANY} VMs: {last:.1f} s, {last / one:.1f} times one (goal 3)")


@contextmanager
def room_for_many(cloud: Cloud) -> Iterator[None]:
    """By default, a host with two cores takes only eight VMs."""
    cloud.bob("config", "set", "compute", f"cpu_ratio={MANY}", "--yes")
    try:
        cloud.lab.sound(deadline=3 * LONG)
        yield
    finally:
        cloud.bob("config", "set", "compute", "cpu_ratio=4", "--yes")


def create(cloud: Cloud, host: str = "") -> tuple[str, float]:
    """Request a tiny VM; return its id, and when the request was sent."""
    api = cloud.openstack()
    flavor = defaults.ensure_size(api, defaults.Size(1, 128, 1))
    body = {
        "name": "bench", "imageRef": tiny_guest.image(api).id, "flavorRef": flavor.id,
        "networks": [{"uuid": defaults.find_network(api).id}], **({"host": host} if host else {}),
    }  # fmt: skip
    began = time.time()
    answer = api.compute.post("/servers", json={"server": body}, microversion="2.74")
    assert answer.ok, answer.text
    return answer.json()["server"]["id"], began


def launch_seconds(cloud: Cloud) -> float:
    """Measure L."""
    seconds = []
    for _ in range(LAUNCHES):
        new = NewProcesses()
        vm, began = create(cloud)
        new.await_qemu(vm)
        seconds.append(round(time.time() - began, 1))
        host_of(cloud, vm)
        cloud.bob("vm", "rm", vm, "--yes")
    print(f"L: {median(seconds)} s of {seconds}", flush=True)
    return median(seconds)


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
        if (server := api.get_server(vm)).status == "ERROR":
            raise RuntimeError(f"{vm} has failed: {server.fault}")
        return server.compute_host if server.status == "ACTIVE" and not server.task_state else ""

    return await_true(settled, what="the VM is active", deadline=PATIENCE)


def migrate(cloud: Cloud, vm: str, host: str) -> None:
    if host_of(cloud, vm) != host:
        cloud.openstack().compute.live_migrate_server(vm, host=host, block_migration="auto")
        await_true(lambda: host_of(cloud, vm) == host, what=f"it is on {host}", deadline=3 * LONG)


def lose_host(cloud: Cloud, host: str, vms: Sequence[str]) -> float:
    """Print one timeline; return the seconds until the last process runs."""
    forget_failures(cloud, host)
    new = NewProcesses()
    led = [what for what, node in leaders(cloud).items() if node == host]
    began = time.time()
    power(cloud.lab.sandbox, [host], "off")
    try:
        for vm in vms:
            new.await_qemu(vm)
        ended = time.time()
        print(f"  0.0  {host} loses power at {began:.1f}; it led {', '.join(led) or 'nothing'}")
        for moment, text in sorted(events(cloud, host, began)):
            if moment <= ended:
                print(f"{moment - began:5.1f}  {text}")
        print(f"{ended - began:5.1f}  QEMU runs", flush=True)
        for vm in vms:
            host_of(cloud, vm)
    finally:
        bring_back(cloud, host)
    return ended - began


def bring_back(cloud: Cloud, host: str) -> None:
    """Print how long the host's return takes, and what it does to the APIs."""
    with watching_apis(cloud) as gaps:
        began = time.monotonic()
        power(cloud.lab.sandbox, [host], "on")
        cloud.lab.sound(deadline=3 * LONG)
    longest = ", ".join(f"{api} {seconds:.0f} s" for api, seconds in gaps.items())
    seconds = time.monotonic() - began
    print(f"healthy {seconds:.0f} s after power on; longest wait for: {longest}", flush=True)


@contextmanager
def watching_apis(cloud: Cloud) -> Iterator[dict[str, float]]:
    """Ask each API every two seconds; yield the longest time that one took to answer well."""
    api, gaps, stop = cloud.openstack(), dict.fromkeys(APIS, 0.0), threading.Event()

    def watch(name: str) -> None:
        since = 0.0
        while not stop.wait(2):
            since = since or time.monotonic()
            answered = False
            with suppress(ClientException):
                answered = getattr(api, name).get(APIS[name], timeout=60).ok
            gaps[name] = max(gaps[name], time.monotonic() - since)
            since = 0.0 if answered else since

    threads = [threading.Thread(target=watch, args=(name,)) for name in APIS]
    for thread in threads:
        thread.start()
    try:
        yield gaps
    finally:
        stop.set()
        for thread in threads:
            thread.join()


class NewProcesses:
    """Those that start from now on; the hosts of a sandbox are processes of this machine.

    Reading all of them at each poll would take a tenth of a core from the cloud.
    """

    def __init__(self) -> None:
        self._old = pids()

    def await_qemu(self, vm: str) -> None:
        wait_for(lambda: self.has_qemu(vm), what="QEMU", deadline=PATIENCE, interval=0.2)

    def has_qemu(self, vm: str) -> bool:
        now = pids()
        self._old &= now
        for pid in now - self._old:
            with suppress(OSError):
                program, _, words = Path(f"/proc/{pid}/cmdline").read_text().partition("\0")
                if "qemu-system" in program and vm in words:
                    return True
        return False


def pids() -> set[str]:
    return {name for name in os.listdir("/proc") if name.isdigit()}  # noqa: PTH208 (faster)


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
        measure(given() or sys.exit(__doc__), new_key(Path(home)), sys.argv[1:])
