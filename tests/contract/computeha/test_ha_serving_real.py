"""The part of a server with a real Consul, with no more rights than a node's own token has."""

from __future__ import annotations

import json
import threading
import uuid
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from bob import keys
from bob.clients.consul import Consul, Token
from bob.clients.http import Refused
from bob.daemon.codec import load
from bob.daemon.parts import Part
from bob.errors import Permanent
from bob.provision.policies import ha_policy
from bob.waiting import wait_for
from computeha.config import HaConfig, Limits, Mode, OwnNetwork, Patience, matrix
from computeha.host_store import ConsulHostStore
from computeha.model import Command, Isolation, Lease, Own, Phase, Record, Stage, Times
from computeha.serving import Serving
from inventory.model import Node
from inventory.names import NetworkName

NODE = "host11"
SOON = 60.0


def token(consul: Consul, name: str, *, compute: bool, server: bool) -> str:
    """The secret of a node's computeha on mgmt."""
    node = Node.model_validate(
        {
            "name": name, "addresses": {"mgmt": "10.101.0.11"},
            "roles": ["compute"] if compute else [],
        }
    )  # fmt: skip
    policy = ha_policy(node, NetworkName.MGMT, server=server)
    consul.acl.ensure_policy(policy)
    made = Token(str(uuid.uuid4()), str(uuid.uuid4()), f"computeha of {name}", (policy.name,))
    consul.acl.ensure_token(made)
    return made.secret_id


def config(consul: Consul, secret: str) -> HaConfig:
    port = int(consul.http.address.rpartition(":")[2])
    return HaConfig(
        cluster="c1", node=NODE, token=secret, event_key="key",
        networks=(OwnNetwork("mgmt", "127.0.0.1", port),), compute=True, observer=True,
        mode=Mode.ACT, times=Times(), isolation=Isolation.FENCE, patience=Patience(),
        limits=Limits(), matrix=matrix(["mgmt"], {}), shared_disks=False, watchdog="",
        compute_unit="nova-compute", metrics_port=0, echo_port=0,
    )  # fmt: skip


@pytest.fixture
def settings(second_consul: Consul) -> Iterator[HaConfig]:
    """A cluster of one node, which is server and compute host."""
    secret = token(second_consul, NODE, compute=True, server=True)
    inventory = {"nodes": [{"name": NODE, "roles": ["compute"]}]}
    second_consul.kv.put("bob/cluster", json.dumps({"digest": "", "inventory": inventory}))
    second_consul.kv.put(f"bob/nodes/{NODE}", json.dumps({"role": "server", "state": "member"}))
    yield config(second_consul, secret)
    for prefix in (keys.HA_KEYS, "bob/"):
        second_consul.kv.delete(prefix, recurse=True)


class Host:
    """Renews and obeys, as a compute node does."""

    def __init__(self, settings: HaConfig) -> None:
        self._board = ConsulHostStore.of(settings)
        self.lease = Lease(NODE, "1-a", 0, Phase.FENCED, 0, Times(), True, Isolation.FENCE)
        self.lease = replace(self.lease, links={"mgmt": Own.WELL}, vms=("a",))

    def run(self, stop: threading.Event, beat: Callable[[float], None]) -> None:
        while not stop.is_set():
            order = self._board.renew("mgmt", self.lease)
            if order is not None and order.number > self.lease.number:
                phase = Phase.OPEN if order.wish is Command.OPEN else Phase.FENCED
                self.lease = replace(self.lease, phase=phase, number=order.number)
            self.lease = replace(self.lease, seq=self.lease.seq + 1)
            stop.wait(0.3)


def test_a_server_leads_opens_the_host_and_tells(
    second_consul: Consul, settings: HaConfig, tmp_path: Path
) -> None:
    serving, host = Serving(settings, tmp_path, lambda: {"mgmt": Own.WELL}), Host(settings)
    stop, ended = threading.Event(), threading.Event()
    works = {**serving.works, "host": host.run}
    parts = {name: Part(name, work, stop, ended) for name, work in works.items()}
    for part in parts.values():
        part.start()
    kv = second_consul.kv

    def record() -> Record:
        entry = kv.get(keys.HA_HOSTS + NODE)
        return load(Record, entry.value) if entry else Record(NODE)

    try:
        wait_for(
            lambda: host.lease.phase is Phase.OPEN and record().stage is Stage.IN_SERVICE,
            what="the host is opened and in service", deadline=SOON,
        )  # fmt: skip
        wait_for(lambda: kv.get(keys.HA_REPORT_KEY), what="a report", deadline=SOON)

        def sentence() -> str:
            checks = [
                check for check in second_consul.catalog.checks() if check.id == keys.HA_EVENT
            ]
            return checks[0].output if checks else ""

        wait_for(lambda: "no credentials are stored" in sentence(), what="the check", deadline=SOON)
        names = {sample.name for sample in serving.samples()}
        assert {"computeha_leads", "computeha_hosts"} <= names
        assert not ended.is_set()
        assert kv.keys(keys.HA_HISTORY)
    finally:
        stop.set()
        for part in parts.values():
            assert part.join(SOON), part.name
    assert [part.name for part in parts.values() if part.error] == []
    lock = kv.get(keys.HA_LEADER_KEY)
    assert lock is not None and lock.session == ""


def test_a_host_may_do_nothing_but_renew(second_consul: Consul, settings: HaConfig) -> None:
    secret = token(second_consul, "host14", compute=True, server=False)
    board = ConsulHostStore.of(replace(settings, token=secret, node="host14"))
    lease = replace(Host(settings).lease, node="host14")
    assert board.renew("mgmt", lease) is None
    with pytest.raises(Permanent, match="refused the lease"):
        board.renew("mgmt", replace(lease, node="host15"))
    mine = Consul(second_consul.http.address, secret)
    for key in (
        keys.HA_ORDERS + "host14",
        keys.HA_HOSTS + "host14",
        keys.HA_LEADER_KEY,
        keys.HA_PAUSE_KEY,
    ):
        with pytest.raises(Refused):
            mine.kv.put(key, "x")
    with pytest.raises(Refused):
        mine.event.fire(keys.HA_EVENT, {})
    with pytest.raises(Refused):
        mine.kv.get(keys.HA_BMC_ACCOUNTS_KEY)
