"""Three servers and two compute hosts on two networks, in steps of half a second."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from bob import keys
from bob.clients.consul import Consul
from bob.daemon.codec import dump, load
from bob.election import Elector, Timing
from bob.errors import LockLost
from bob.waiting import Clock
from computeha.config import HaConfig, Limits, Mode, OwnNetwork, Patience, matrix
from computeha.fencing import Blocklist, Power, Reading, Shutout
from computeha.leader.evacuator import Evacuating
from computeha.leader.loop import LeaderThread
from computeha.model import (
    Command,
    Isolation,
    Lease,
    Member,
    Order,
    Own,
    Phase,
    Record,
    Sighting,
    Times,
)
from computeha.serving import Candidate
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.session_memory import SessionInMemory
from tests.fakes.sim_clock import SimClock

NETWORKS = ("mgmt", "storage")
SERVERS = ("s1", "s2", "s3")
HOSTS = ("h1", "h2")
TICK = 0.5


def config(node: str, mode: Mode = Mode.ACT) -> HaConfig:
    return HaConfig(
        cluster="c1", node=node, token="", event_key="key",
        networks=tuple(OwnNetwork(name, "127.0.0.1", 1) for name in NETWORKS),
        compute=False, observer=True, mode=mode, times=Times(), isolation=Isolation.FENCE,
        patience=Patience(), limits=Limits(), matrix=matrix(NETWORKS, {}), shared_disks=False,
        watchdog="", compute_unit="nova-compute", metrics_port=0, echo_port=0,
    )  # fmt: skip


@dataclass
class FakeDesk:
    """BMCs that say what they are told to."""

    guid: Callable[[str], str]
    found: dict[str, Reading] = field(default_factory=dict)
    wanted: list[tuple[str, Power | None]] = field(default_factory=list)
    closed: bool = False

    def want(self, host: str, power: Power | None) -> None:
        self.wanted.append((host, power))

    def readings(self) -> Mapping[str, Reading]:
        return self.found

    def check(self) -> None:
        """They are well."""

    def faults(self) -> Mapping[str, str]:
        return {}

    def close(self) -> None:
        self.closed = True


class FakeCeph:
    """It says what it is told to."""

    trouble = ""
    ready = False

    def __init__(self) -> None:
        self.found = Blocklist()
        self.wanted: list[tuple[str, Shutout]] = []
        self.closed = False

    def want(self, host: str, shutout: Shutout) -> None:
        self.wanted.append((host, shutout))

    def blocklist(self) -> Blocklist:
        return self.found

    def start(self) -> None:
        """It needs no thread."""

    def close(self) -> None:
        self.closed = True


class Server:
    """The election and the leader's loop of one server."""

    def __init__(self, scene: Scene, name: str, mode: Mode = Mode.ACT) -> None:
        self.agents: dict[str, Consul] = {
            network: FakeConsul(state, name) for network, state in scene.states.items()
        }
        now = scene.time.now
        clock = Clock(now, scene.time.advance)
        memory, mgmt = SessionInMemory(), self.agents["mgmt"]
        self.desks: list[FakeDesk] = []
        self.elector = Elector(mgmt, name, memory, Timing(), clock, keys.HA_LEADER_KEY)
        over = scene.over
        self.candidate = Candidate(self.elector, mgmt, name, NETWORKS, now, over)
        self.leading = LeaderThread(
            config(name, mode), self.agents, self.elector, self.desk, FakeCeph, now, over
        )

    def desk(self, guid: Callable[[str], str]) -> FakeDesk:
        self.desks.append(FakeDesk(guid))
        return self.desks[-1]


class Scene:
    """Hosts obey what stands in the KV of mgmt, unless they are `deaf`; `own` is how each server
    finds its networks."""

    def __init__(self) -> None:
        self.time = SimClock()
        self.over = threading.Event()
        self.states = {network: ConsulState(self.time) for network in NETWORKS}
        self.kv = FakeConsul(self.states["mgmt"], "test").kv
        self.own = {server: dict.fromkeys(NETWORKS, Own.WELL) for server in SERVERS}
        self.members = {
            network: dict.fromkeys(SERVERS + HOSTS, Member.ALIVE) for network in NETWORKS
        }
        self.leases = {
            host: Lease(host, f"1-{host}", 0, Phase.FENCED, 0, Times(), True, Isolation.FENCE,
                        dict.fromkeys(NETWORKS, Own.WELL), bmc_guid=f"guid-{host}")
            for host in HOSTS
        }  # fmt: skip
        self.deaf: set[str] = set()
        self._seq = 0
        inventory = {
            "nodes": [
                *({"name": name, "roles": []} for name in SERVERS),
                *({"name": name, "roles": ["compute"]} for name in HOSTS),
            ]
        }
        self.kv.put("bob/cluster", json.dumps({"digest": "", "inventory": inventory}))
        for name in SERVERS + HOSTS:
            self.wish(name, "member")

    def wish(self, name: str, state: str) -> None:
        role = "server" if name in SERVERS else "client"
        self.kv.put(f"bob/nodes/{name}", json.dumps({"role": role, "zone": "a", "state": state}))

    def tick(self) -> None:
        """Half a second passes: servers tell what they see, and hosts renew and obey."""
        self.time.advance(TICK)
        self._seq += 1
        for server in SERVERS:
            sighting = Sighting(server, self._seq, self.own[server], self.members)
            self.kv.put(keys.HA_SIGHTINGS + server, dump(sighting))
        for host in set(HOSTS) - self.deaf:
            lease = replace(self.leases[host], seq=self._seq)
            if order := self.order(host):
                phase = Phase.OPEN if order.wish is Command.OPEN else Phase.FENCED
                vms = (f"vm-{host}",) if phase is Phase.OPEN else ()
                lease = replace(lease, phase=phase, number=order.number, vms=vms)
            self.leases[host] = lease
            self.kv.put(keys.HA_LEASES + host, dump(lease))

    def order(self, host: str) -> Order | None:
        entry = self.kv.get(keys.HA_ORDERS + host)
        return load(Order, entry.value) if entry else None

    def record(self, host: str) -> Record:
        entry = self.kv.get(keys.HA_HOSTS + host)
        return load(Record, entry.value) if entry else Record(host)


def leads(server: Server) -> bool:
    try:
        return bool(server.elector.leadership())
    except LockLost:
        return False


def elect(scene: Scene, *servers: Server) -> Server:
    """Let them take part until one leads."""
    for _ in range(40):
        scene.tick()
        for server in servers:
            if server.elector.lock is None or not server.elector.lock.session or leads(server):
                server.candidate.step()
            if leads(server):
                return server
    raise AssertionError("nobody leads")


def run(
    scene: Scene, server: Server, until: Callable[[], bool], evacuating: Evacuating | None = None
) -> None:
    """Let the leader work until something holds."""
    for _ in range(200):
        if until():
            return
        scene.tick()
        server.candidate.step()
        server.leading.step()
        while evacuating and evacuating.step():
            pass
    raise AssertionError("it did not happen")
