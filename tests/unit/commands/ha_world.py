"""A cluster whose VMs are kept alive, as the KV shows it: n1 to n4 run VMs, n1 to n3 are servers.

The leader is the `robot` of the world: what it writes next while a command looks on.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network
from typing import Any

from bob import keys
from bob.daemon.codec import dump
from bob.state.cluster_records import public_inventory
from computeha.config import Action, Rules, matrix
from computeha.evacuation.facts import Progress
from computeha.leader.evaluate import Entered, is_lost
from computeha.leader.network_state import Heard
from computeha.leader.situation import HostState, Situation, Snapshot
from computeha.model import (
    Command,
    Isolation,
    Lease,
    Link,
    Member,
    Order,
    Own,
    Phase,
    Record,
    Sighting,
    Stage,
    Times,
)
from computeha.report import Known, document
from inventory import Bmc, Cluster, Network, NetworkName, Node
from inventory.model import ComputeHa
from tests.fakes.fake_consul import FakeConsul
from tests.unit.commands.operator_world import World

NETWORKS = tuple(NetworkName)
HOSTS = ("n1", "n2", "n3", "n4")
SERVERS = HOSTS[:3]
UP = (Link.UP,) * 3
WELL = HostState(Action.NONE, "all its networks are up", certain=False, since=0.0, links=UP)
CUT = HostState(
    Action.FENCE, "storage: the host says that its NIC has no link", certain=True, since=0.0,
    links=(Link.UP, Link.DOWN, Link.UP),
)  # fmt: skip


def cluster(settings: Mapping[str, Any] | None = None) -> Cluster:
    """`settings` are those of the section compute_ha; None leaves it out."""
    return Cluster(
        name="c1",
        networks={
            name: Network(cidr=IPv4Network(f"10.{10 + place}.0.0/24"))
            for place, name in enumerate(NETWORKS)
        },
        nodes=tuple(
            Node(
                name=name,
                roles=("compute",),
                addresses={
                    network: IPv4Address(f"10.{10 + place}.0.{number}")
                    for place, network in enumerate(NETWORKS)
                },
                bmc=Bmc(address=IPv4Address(f"10.9.0.{number}"), user="bob", password_env="BMC"),
            )
            for number, name in enumerate(HOSTS, start=1)
        ),
        compute_ha=None if settings is None else ComputeHa(**settings),
    )


def lease(host: str, **changes: Any) -> Lease:
    well = Lease(
        node=host, boot_id="100-a", seq=7, phase=Phase.OPEN, number=1, times=Times(), armed=True,
        softdog=host == "n2",
        isolation=Isolation.FENCE, links=dict.fromkeys(NETWORKS, Own.WELL),
        vms=tuple("abcdefghijkl"),
    )  # fmt: skip
    return replace(well, **changes)


def record(host: str = "n4", stage: Stage = Stage.FENCING, **changes: Any) -> Record:
    made = Record(host, stage, number=2, boot_id="100-a", epoch=5, reason=CUT.why, at=time.time())
    return replace(made, **changes)


class HaWorld:
    """`cases` are what the leader knows of hosts, `report` writes them down as the leader does."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.kv = FakeConsul(world.state).kv  # its calls let no time pass
        self.faults: dict[str, str] = {}
        self.missing: tuple[str, ...] = ()
        self.situations = {host: self.case(Record(host)) for host in HOSTS}
        self.settle({})
        for name in HOSTS:
            role = "server" if name in SERVERS else "client"
            self.kv.put(f"bob/nodes/{name}", json.dumps({"role": role, "zone": "a"}))
            self.kv.put(keys.HA_LEASES + name, dump(lease(name)))
        self.speak()
        self.lead()
        self.report()

    def settle(self, settings: Mapping[str, Any] | None) -> None:
        """The section compute_ha of the inventory from now on."""
        self.kv.put("bob/cluster", json.dumps(public_inventory(cluster(settings))))

    def lead(self, node: str = "n2") -> None:
        session = FakeConsul(self.world.state, node).session.create("ha", ttl=86400, lock_delay=0)
        assert self.kv.acquire(keys.HA_LEADER_KEY, json.dumps({"node": node}), session)
        self.session = session

    def resign(self) -> None:
        assert self.kv.release(keys.HA_LEADER_KEY, b"{}", self.session)

    def case(self, record: Record, verdict: HostState = WELL, **lease_changes: Any) -> Situation:
        heard = Heard(lease(record.node, **lease_changes), 0.0)
        seen = Snapshot(0.0, time.time(), HOSTS, SERVERS, {}, {record.node: heard}, {}, {})
        rules = Rules(matrix(NETWORKS, {}))
        lost = is_lost(record, seen, verdict, rules, Entered.of(record, None, 0.0))
        return Situation(
            record, verdict, entered=0.0, heard=heard, proof=record.proof, lost=lost, evacuated=True
        )

    def report(self) -> None:
        known = Known(
            leader="n2", networks=NETWORKS, situations=self.situations,
            progress=self.progress(), bmcs={host: self.faults.get(host, "") for host in HOSTS},
            missing=self.missing,
        )  # fmt: skip
        self.kv.put(keys.HA_REPORT_KEY, json.dumps(document(known)))

    def progress(self) -> dict[str, Progress]:
        from bob.upkeep.compute_ha.state import below

        return below(Progress, keys.HA_EVACUATIONS, self.kv.list(keys.HA_EVACUATIONS))

    def decides(self, record: Record, verdict: HostState = CUT, **lease_changes: Any) -> None:
        """The leader has come to this for a host."""
        before = self.situations[record.node].record
        self.kv.put(keys.HA_HOSTS + record.node, dump(record))
        if before.stage is not record.stage:
            self.kv.put(f"{keys.HA_HISTORY}{round(record.at * 1000)}-{record.node}", dump(record))
        self.situations[record.node] = self.case(record, verdict, **lease_changes)
        self.report()

    def loses(self, host: str) -> None:
        """Nobody has ever heard this host."""
        self.kv.delete(keys.HA_LEASES + host)
        self.situations[host] = replace(self.situations[host], heard=None)
        self.report()

    def orders(self, order: Order) -> None:
        self.kv.put(keys.HA_ORDERS + order.node, dump(order))

    def evacuates(self, progress: Progress) -> None:
        self.kv.put(keys.HA_EVACUATIONS + progress.node, dump(progress))
        self.report()

    def speak(self, seq: int = 1, **seen: Member) -> None:
        """Every observer publishes what it sees; hosts that are not named are alive."""
        members = dict.fromkeys(HOSTS, Member.ALIVE) | seen
        for name in SERVERS:
            own = dict.fromkeys(NETWORKS, Own.WELL)
            sighting = Sighting(name, seq, own, dict.fromkeys(NETWORKS, members))
            self.kv.put(keys.HA_SIGHTINGS + name, dump(sighting))

    def later(self, *steps: Callable[[], object]) -> None:
        """What the leader does while a command waits, one at a time."""
        self.world.robot += steps


def fence_order(host: str = "n4", number: int = 2) -> Order:
    return Order(host, "100-a", number, 5, Command.FENCE, CUT.why)
