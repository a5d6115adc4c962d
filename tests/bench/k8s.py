"""A Kubernetes cluster's start, its idle cost, and its API's pause in a power loss.

[BOB_TESTS_CLOUD=NAME] python -m tests.bench.k8s
"""

import json
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path
from shlex import quote
from tempfile import TemporaryDirectory

from tests.lab import day_two
from tests.lab.clouds import given_or_reduced
from tests.lab.k8s.shop import Shop
from tests.lab.storage.site import founded

SECONDS = 60
# Prints the PID, CPU ticks and PSS of a replica's processes. The task's parent is Nomad's executor.
USAGE = """
import contextlib, json, pathlib
def stat(p): return (p / "stat").read_text().rpartition(")")[2].split()
def show(kind, p):
    pss = (p / "smaps_rollup").read_text().split("Pss:")[1].split()[0]
    print(json.dumps([kind, p.name, sum(map(int, stat(p)[11:15])), int(pss)]))
for p in pathlib.Path("/proc").glob("[0-9]*"):
    with contextlib.suppress(OSError):
        words = (p / "cmdline").read_text().split("\\0")
        if "bobk8s" in (p / "cgroup").read_text():
            show("stock" if words[0].startswith(("etcd", "kube-")) else "own", p)
        elif any(each.endswith("/replica.py") for each in words):
            show("own", p)
            show("nomad", p.with_name(stat(p)[1]))
"""


def processes(cloud, host):
    return [*map(json.loads, cloud.lab.on(host, f"python3 -c {quote(USAGE)}").splitlines())]


def usage(cloud):
    """Return a replica's mean share of a core in percent, and its MiB, by kind of process."""
    hosts, cpu, memory = day_two.hosts(cloud.lab), Counter(), Counter()
    before = {each: (processes(cloud, each), time.monotonic()) for each in hosts}
    time.sleep(SECONDS)
    for host, (old, began) in before.items():
        for kind, pid, ticks, size in processes(cloud, host):
            cpu[kind] += (
                (ticks - sum(e[2] for e in old if e[1] == pid)) / (time.monotonic() - began) / 3
            )
            memory[kind] += size / 1024 / 3
    return cpu, memory


def idle(shop):
    """Compare with the same programs, while Bob's processes and health checks stand still."""
    cloud, octavia = shop.cloud, shop.cloud.openstack().load_balancer
    whole = usage(cloud)
    with ExitStack() as undo:
        for monitor in octavia.health_monitors(project_id=shop.project.id):
            octavia.update_health_monitor(monitor, is_admin_state_up=False)
            undo.callback(octavia.update_health_monitor, monitor, is_admin_state_up=True)
        for host in day_two.hosts(cloud.lab):
            pids = " ".join(pid for kind, pid, *_ in processes(cloud, host) if kind == "own")
            undo.callback(cloud.lab.on, host, f"kill -CONT {pids}")
            cloud.lab.on(host, f"kill -STOP {pids}")
        plain = usage(cloud)
    for unit, ours, theirs in zip(("% of a core", "MiB"), whole, plain, strict=True):
        parts = ", ".join(f"{kind} {each:.1f}" for kind, each in ours.items())
        print(
            f"idle replica: {ours.total() / theirs['stock']:.2f} "
            f"of {theirs['stock']:.1f} {unit} ({parts})"
        )


def start(shop):
    began = time.monotonic()
    shop.add("--workers=0")
    shop.api_pause()
    print(f"the API answers {time.monotonic() - began:.0f} s after bob k8s add")
    shop.settle()


def worker(shop):
    shop.bob("scale", "1", "--no-wait")
    (server,) = shop.until(lambda found: [e.server for e in found.state.workers if e.host], "a VM")
    nova = shop.cloud.openstack().compute
    shop.until(lambda _: nova.get_server(server).status == "ACTIVE", "its start", 2)
    began = time.monotonic()
    shop.until(
        lambda _: "login:" in nova.get_server_console_output(server)["output"], "its boot", 3
    )
    booted = time.monotonic()
    shop.settle(1)
    print(
        f"a worker is Ready {time.monotonic() - booted:.0f} s "
        f"after a boot of {booted - began:.0f} s"
    )
    shop.bob("scale", "0")


def failover(shop):
    (host,) = (e.host for e in shop.record.state.members if e.number == shop.record.leader.number)
    with shop.without(host):
        print(f"power loss of etcd's leader: the API takes writes after {shop.api_pause():.1f} s")


if __name__ == "__main__":
    with ExitStack() as stack:
        given = stack.enter_context(given_or_reduced("k8s", "--k8s", "--debian=trixie"))
        work = Path(stack.enter_context(TemporaryDirectory()))
        own = Shop(stack.enter_context(founded(given, "bench", work)))
        for part in (start, idle, worker, failover):
            part(own)
