"""Load balancers: start, throughput, memory, changes and failover; and a router's throughput.

[BOB_TESTS_CLOUD=NAME] python -m tests.bench.network_services
"""

import sys
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from tests.lab.clouds import given_or_reduced
from tests.lab.company import eventually
from tests.lab.everyday import forget_failures
from tests.lab.network import outside, project
from tests.lab.network.octavia_reads import read_costs
from tests.lab.network.outside import PLAIN, Load
from tests.lab.network.project import pair

ROUNDS, SECONDS = 11, 2
SINK = """import socket
server = socket.create_server(('', 5001))
while each := server.accept()[0]:
    while each.recv(1 << 20): pass"""
SOURCE = f"""import socket, sys, time
each, sent, began = socket.create_connection((sys.argv[1], 5001), 9), 0, time.monotonic()
while time.monotonic() - began < {SECONDS}: sent += each.send(bytes(1 << 16))
print(8e-6 * sent / {SECONDS})"""


def started(cloud, client, name, *words):
    began = time.monotonic()
    (made,) = cloud.asked("lb", "add", name, "--port=80", *words)["balancers"]
    client.await_page(f"http://{made['address']}/")
    print(f"{name}: serves {time.monotonic() - began:.1f} s after bob lb add began", flush=True)
    return made["address"], f"lb-{made['id']}"


def beside(cloud, group, name, command):
    """Start a program in the master's namespace. It ends with that."""
    (host, namespace), _ = pair(cloud, group)
    unit = f"--collect --unit bob-{namespace}-{name} -p NetworkNamespacePath=/run/netns/{namespace}"
    cloud.lab.on(host, f"systemd-run {unit} {command}")


def memory(cloud, group):
    script = (
        "for p in $(ip netns pids {}); do awk '/^Pss:/ {{print $2}}' /proc/$p/smaps_rollup; done"
    )
    sizes = (cloud.lab.on(host, script.format(each)).split() for host, each in pair(cloud, group))
    print(f"idle: {sum(int(e) for each in sizes for e in each) / 1024:.0f} MB PSS, both replicas")


def throughput(cloud, client, address, group, member):
    config = f"global\n nbthread 1\n maxconn 8000\n{PLAIN}listen l\n bind :81\n server s {member}"
    cloud.lab.on(pair(cloud, group)[0][0], f"echo '{config}' >/run/plain.cfg")
    beside(cloud, group, "plain", "haproxy -db -f /run/plain.cfg")
    client.await_page(f"http://{address}:81/")

    def rate(port):
        return (
            Load()
            .read(client.run("wrk", "-t1", "-c32", f"-d{SECONDS}", f"http://{address}:{port}/"))
            .rate
        )

    rounds = [(rate(80), rate(81)) for _ in range(ROUNDS)]
    own, plain = map(median, zip(*rounds, strict=True))
    ratios = " ".join(f"{a / b:.2f}" for a, b in rounds)
    print(
        f"{own:.0f} requests/s, {own / plain:.2f} of a plain HAProxy (rounds: {ratios})", flush=True
    )


def router(cloud, client, *balancers):
    for _, group in balancers:
        beside(cloud, group, "sink", f'python3 -c "{SINK}"')
    for address, _ in balancers:
        connect = "timeout", 2, "bash", "-c", f": </dev/tcp/{address}/5001 && echo open"
        eventually(partial(client.run, *connect, check=False), "the sink")
    rounds = [
        [float(client.run(sys.executable, "-c", SOURCE, e)) for e, _ in balancers] for _ in range(3)
    ]
    direct, routed = map(median, zip(*rounds, strict=True))
    print(f"router and VXLAN: {routed:.0f} Mbit/s, {routed / direct:.2f} of the LAN's", flush=True)


def failover(cloud, client, address, group):
    victim = project.spare_host(cloud, dict(pair(cloud, group)))
    project.make_master(cloud, group, victim)
    forget_failures(cloud, victim)
    others = [each.name for each in cloud.lab.sandbox.nodes if each.name != victim]
    with ExitStack() as outage:
        with project.apis_down(cloud, others), client.loading(address) as load:
            outage.enter_context(cloud.without(victim))
            client.await_page(f"http://{address}/")
        print(f"power loss, APIs down: traffic resumes after {load.outage:.1f} s", flush=True)


def reads(cloud):
    costs = read_costs(cloud)
    for size in ("2", "20"):
        for way, cost in costs[size].items():
            ratio = cost["cpu_ms"] / costs[size]["stock"]["cpu_ms"]
            print(f"{size} listeners, {way}: {cost['queries']} queries, {ratio:.2f} of stock's CPU")


def measure(cloud, directory):
    reads(cloud)
    with ExitStack() as undo:
        client = undo.enter_context(outside.machine(cloud, 152, directory))
        own = undo.enter_context(project.founded(cloud, "bench", directory))
        first, second = client.serve(8001, 8002)
        flat = started(cloud, client, "on-the-lan", f"--to={first}")
        undo.callback(cloud.bob, "lb", "rm", "on-the-lan", "--yes")
        memory(cloud, flat[1])
        throughput(cloud, client, *flat, first)
        routed = started(cloud, client, "behind-a-router", f"--to={first}", "--project=bench")
        apart = dict(pair(cloud, routed[1])).keys() - {project.router_host(cloud, own.router)}
        project.make_master(cloud, routed[1], min(apart))
        router(cloud, client, flat, routed)
        with client.loading(flat[0], connections=32) as load:
            for to in (second, first, f"{first},{second}") * 2:
                cloud.bob("lb", "set", "on-the-lan", f"--to={to}")
        print(f"6 changes of members: {load.errors} of {load.requests} requests failed", flush=True)
        failover(cloud, client, *flat)


if __name__ == "__main__":
    with given_or_reduced("network", "--network-services") as made, TemporaryDirectory() as work:
        measure(made, Path(work))
