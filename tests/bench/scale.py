"""The robot, compute HA's leader and the console with 30 and 300 hosts of 12 disks and 20 VMs.

Each runs in its own process against a real Consul per network. The hosts' leases are real writes;
gossip, Nomad, Ceph and OpenStack are simulated.
"""

import ctypes
import json
import multiprocessing
import os
import statistics
import sys
import tempfile
import threading
import time
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

from bob import keys, logs, toolchain
from bob.clients.consul import Consul, MemberStatus
from bob.clients.consul.state import Agent
from bob.clients.consul.txn import MAX_BYTES
from bob.clients.nomad import Nomad
from bob.daemon.codec import load
from bob.election import Elector
from bob.errors import BobError
from bob.machine.programs import run
from bob.provision import secrets
from bob.robot.leading import Robot
from bob.state import cluster_records
from bob.storage import record
from bob.storage.report import Report
from bob.waiting import wait_for
from computeha.config import HaConfig, Limits, Mode, OwnNetwork, Patience, matrix
from computeha.host_store import ConsulHostStore
from computeha.model import Command, Isolation, Lease, Own, Phase, Record, Stage, Times
from computeha.serving import Observer, Serving
from inventory import NetworkName
from tests.contract.clients.loopback_agents import consul_agent, free_ports, ready_consul
from tests.fakes import fleet
from tests.fakes.session_memory import SessionInMemory
from tests.web import Script

SIZES, VMS, SETTLE, WINDOW = (30, 300), 20, 35, 40
WELL = {each.value: Own.WELL for each in NetworkName}
VICTIM = "n7"
CLONE_NEWNET = 0x40000000


class Site:
    """`agents` has the port and the token of each network's Consul."""

    def __init__(self, hosts, directory, agents):
        self.hosts, self.directory, self.agents = hosts, directory, agents
        self.failed = directory / "failed"

    def networks(self):
        return {
            name: Consul(f"http://127.0.0.1:{port}", token)
            for name, (port, token) in self.agents.items()
        }

    def config(self, node):
        networks = tuple(OwnNetwork(n.value, "127.0.0.1", p) for n, (p, _) in self.agents.items())
        return HaConfig(
            "fleet", node, self.agents[NetworkName.MGMT][1], "key", networks, True, True, Mode.ACT,
            Times(), Isolation.FENCE, Patience(), Limits(0), matrix(list(WELL), {}), False, "",
            "nova-compute", 0, 0,
        )  # fmt: skip

    def simulate(self):
        """Answer for gossip, Raft's peers and Nomad in this process."""
        seen = fleet.view_of(self.hosts, {})
        members, nodes = seen.members[NetworkName.MGMT].values(), tuple(seen.nodes.values())

        def gossip(_):
            status = {VICTIM: MemberStatus.FAILED} if self.failed.exists() else {}
            return tuple(replace(e, status=status.get(e.name, e.status)) for e in members)

        Agent.members = gossip
        cluster_records._quorum = lambda _: seen.nomad
        jobs = tuple(seen.jobs.values())
        cluster_records._nomad = lambda _: cluster_records._Nomad((), nodes, jobs, (), seen.nomad)

    def fill(self):
        consul, seen = self.networks()[NetworkName.MGMT], fleet.view_of(self.hosts, {})
        storage, records = fleet.storage_of(self.hosts), cluster_records.ClusterRecords(consul)
        cluster = fleet.with_disks(seen.cluster, storage).model_copy(update={"servers": 3})
        records.put(keys.CLUSTER_KEY, cluster_records.cluster_record(cluster))
        records.put(keys.SECRETS_KEY, secrets.dump(secrets.complete(None, cluster)))
        records.put(keys.CERTIFICATES_KEY, json.dumps({"until": time.time() + 3e7}))
        for name, spec in seen.specs.items():
            records.set_node(name, spec)
        mons = {n.name: str(n.addresses[NetworkName.STORAGE]) for n in cluster.nodes[:3]}
        done = {"mons": mons, "keyed": fleet.SERVERS, "version": record.VERSION}
        storage = storage.joined_by(seen.specs).model_copy(update=done)
        record.change(SimpleNamespace(consul=consul, records=records), lambda _: storage)
        disks = [
            {**osd.model_dump(), "up": True, "taken": True, "used": hash(key) % 2**40}
            for key, osd in storage.osds.items()
        ]
        up = fleet.SERVERS
        report = Report(at=time.time(), health="HEALTH_OK", mons=up, quorum=up, disks=disks)
        records.put(keys.STORAGE_REPORT_KEY, report.dump())


def threads(works):
    stop = threading.Event()
    for work in works:
        threading.Thread(target=work, args=(stop, lambda _: None), daemon=True).start()
    stop.wait()


def robot(site):
    site.simulate()
    elector = Elector(site.networks()[NetworkName.MGMT], "n1", SessionInMemory())
    leader = Robot("n1", site.networks(), elector, lambda: Nomad("http://127.0.0.1:1"))

    def elect(stop, _):
        while not stop.is_set():
            elector.step()

    threads([elect, leader.run])


def computeha(site):
    site.simulate()
    threads(Serving(site.config("n1"), site.directory, lambda: WELL).works.values())


def console(site):
    site.simulate()
    served, networks = fleet.Fleet(site.hosts, site.hosts * VMS), site.networks()
    served.consul = networks[NetworkName.MGMT]
    served.view = lambda: cluster_records.sense(networks, None)
    with fleet.serving(served, site.directory) as place:
        (site.directory / "place").write_text(json.dumps(place))
        threads([])


def hosts(site, renewals):
    """Renew each host's lease once a second, obey orders, and be the two other observers."""
    site.simulate()
    store = ConsulHostStore.of(site.config("n2"))

    def renew(numbers):
        leases = {
            n: Lease(
                f"n{n}", "1-a", 0, Phase.FENCED, 0, Times(), True, Isolation.FENCE, WELL,
                tuple(f"{n * VMS + vm:012x}" for vm in range(VMS)),
            )
            for n in numbers
        }  # fmt: skip
        stores = {n: ConsulHostStore(store._agents, f"n{n}", None) for n in numbers}
        while began := time.monotonic():
            for n, lease in leases.items():
                if lease.node == VICTIM and site.failed.exists():
                    continue
                with suppress(BobError):
                    order = stores[n].renew("mgmt", lease)
                    with renewals.get_lock():
                        renewals.value += 1
                    if order and order.number > lease.number and order.wish is Command.OPEN:
                        lease = replace(lease, phase=Phase.OPEN, number=order.number)
                leases[n] = replace(lease, seq=lease.seq + 1)
            time.sleep(max(0, began + 1 - time.monotonic()))

    agents = {name.value: consul for name, consul in site.networks().items()}
    works = [lambda *_, k=k: renew(range(1 + k, site.hosts + 1, 4)) for k in range(4)]
    observers = (
        Observer(agents, name, lambda: WELL, store.publish, time.monotonic) for name in ("n2", "n3")
    )
    threads([*works, *(each.run for each in observers)])


def logged(work, site, *more):
    with (site.directory / f"{work.__name__}.log").open("w") as log:
        os.dup2(log.fileno(), 1)
        os.dup2(log.fileno(), 2)
        logs.start_daemon()
        work(site, *more)


def cost(process):
    """CPU seconds, and RSS in MB."""
    words = Path(f"/proc/{process.pid}/stat").read_text().split()
    return (int(words[13]) + int(words[14])) / 100, int(words[23]) * 4096 / 1e6


def start_consul(stack, directory, token):
    binary = toolchain.ensure_for_sandbox(["consul"]).consul.path
    ports = dict(zip(("http", "https", "server", "serf_lan"), free_ports(4), strict=True))
    ports |= dict.fromkeys(("dns", "grpc", "grpc_tls", "serf_wan"), -1)
    tokens = {"initial_management": token, "agent": token}
    acl = {"enabled": True, "default_policy": "deny", "tokens": tokens}
    directory.mkdir()
    made = consul_agent(binary, directory, ports=ports, acl=acl, log_level="warn")
    agent = stack.enter_context(made)
    ready_consul(replace(agent, address=f"http://127.0.0.1:{ports['http']}", token=token))
    return ports["http"], token


def measure(count, directory):
    spawn, token = multiprocessing.get_context("spawn"), secrets.new_token().get_secret_value()
    with ExitStack() as stack:
        agents = {name: start_consul(stack, directory / name, token) for name in NetworkName}
        site, renewals = Site(count, directory, agents), spawn.Value("l", 0)
        site.fill()
        consul, running = site.networks()[NetworkName.MGMT], {}
        for work, *more in ((robot,), (computeha,), (console,), (hosts, renewals)):
            running[work] = process = spawn.Process(target=logged, args=(work, site, *more))
            process.start()
            stack.callback(process.kill)

        def stages():
            return [load(Record, each.value).stage for each in consul.kv.list(keys.HA_HOSTS)]

        def writes():
            return int(consul.agent.self()["Stats"]["raft"]["last_log_index"]), renewals.value

        def page():
            began = time.monotonic()
            script.ask("GET", "/overview", headers={"HX-Request": "true"}).raise_for_status()
            return time.monotonic() - began

        ready = [Stage.IN_SERVICE] * count
        wait_for(lambda: stages() == ready, what="all hosts in service", deadline=180, interval=2)
        time.sleep(SETTLE)
        script = Script(*json.loads((directory / "place").read_text()), code=fleet.link())
        page()
        before, first, took = {work: cost(each) for work, each in running.items()}, writes(), []
        began = time.monotonic()
        while time.monotonic() < began + WINDOW:
            took.append(page())
            time.sleep(0.7)
        seconds, found = time.monotonic() - began, {}
        total, leases = ((b - a) / seconds for a, b in zip(first, writes(), strict=True))
        for work in (robot, computeha, console):
            cpu, memory = cost(running[work])
            found[f"{work.__name__}: % of a core"] = 100 * (cpu - before[work][0]) / seconds
            found[f"{work.__name__}: RSS in MB"] = memory
        found["lease writes per second"] = leases
        found["other Raft writes per second"] = total - leases
        found["overview page, s"] = statistics.median(took)
        assert not consul.kv.keys(keys.OPERATIONS), "the robot is not at rest"
        site.failed.touch()
        began = time.monotonic()
        wait_for(lambda: Stage.FENCING in stages(), what="fencing", deadline=120, interval=0.5)
        found["from a host's silence to fencing, s"] = time.monotonic() - began
        assert stages().count(Stage.IN_SERVICE) == count - 1
        largest = max(consul.kv.list(""), key=lambda each: len(each.value))
        print(f"{count} hosts: the largest value is {largest.key}")
        found["largest value, % of the limit"] = 100 * len(largest.value) / MAX_BYTES
        assert "BUG" not in "".join(each.read_text() for each in directory.glob("*.log"))
        return found


def isolate():
    """Enter a new network namespace, so that nothing is sent to the simulated addresses."""
    toolchain.ensure_for_sandbox(["consul"])
    assert ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0, "this needs root"
    run("ip", "link", "set", "lo", "up")


def main(sizes):
    isolate()
    found = []
    for count in sizes:
        with tempfile.TemporaryDirectory() as scratch:
            found.append(measure(count, Path(scratch)))
    print(f"{'hosts':38}", *(f"{each:7}" for each in sizes), "  ratio (goal: that of the hosts)")
    for what, small in found[0].items():
        print(f"{what:38}", *(f"{e[what]:7.2f}" for e in found), f"{found[-1][what] / small:7.1f}")


if __name__ == "__main__":
    main([*map(int, sys.argv[1:])] or SIZES)
