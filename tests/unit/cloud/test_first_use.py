"""The network, image and test VM that `bob deploy cloud` creates."""

from __future__ import annotations

import io
import json
import os
import sys
from collections.abc import Sequence
from ipaddress import IPv4Address
from types import SimpleNamespace
from typing import Any

import pytest

from bob import keys
from bob.cloud import __main__ as on_host
from bob.cloud import connection, defaults, guest, networks, room
from bob.cloud.defaults import Site
from bob.commands import _cloud
from bob.errors import Temporary, UsageError
from bob.state.operator_context import inventory_content
from bob.vms import first_use, launch
from bob.waiting import wait_for
from inventory.model import VmNetwork
from inventory.values import AddressRange
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.fake_openstack import FakeOpenStack, serving
from tests.fakes.sim_clock import SimClock
from tests.unit.cloud.conftest import HOST, SITE
from tests.unit.commands import operator_world

READY = first_use.ready  # the fixture replaces it


def catalog_with(passing):
    return SimpleNamespace(passing_nodes=lambda name: frozenset(passing.get(name, ())))


def context_with(passing):
    return SimpleNamespace(consul=lambda: SimpleNamespace(catalog=catalog_with(passing)))


@pytest.mark.parametrize("datapath", ["system", "netdev"])
def test_the_network_is_made_by_what_inventory_and_hosts_say(datapath: str) -> None:
    consul = FakeConsul(ConsulState(SimClock()))
    host = {
        "name": "n1", "gateway": "10.77.0.254", "resolvers": ["10.77.0.2"], "datapath": datapath,
    }  # fmt: skip
    consul.kv.put(f"{keys.COMPUTE_HOSTS}n1", json.dumps(host))
    context: Any = SimpleNamespace(consul=lambda: consul)
    inventory = operator_world.cluster()

    def know(free: str) -> None:
        found = AddressRange.parse(free) if free else None
        ours = inventory.model_copy(update={"free_addresses": found})
        record = {"inventory": json.loads(inventory_content(ours))}
        consul.kv.put(keys.CLUSTER_KEY, json.dumps(record))

    with serving(FakeOpenStack()) as made, connection.connected(made.login) as client:
        know("")
        with pytest.raises(UsageError, match="are set aside for VMs"):
            READY(context, client, print)
        assert made.there["networks"] == {}
        know("10.77.0.100-149")
        assert READY(context, client, print)[1] == (datapath == "netdev")
        (subnet,) = made.there["subnets"].values()
        assert subnet["allocation_pools"] == [{"start": "10.77.0.101", "end": "10.77.0.149"}]
        assert subnet["gateway_ip"] == "10.77.0.254"
        assert subnet["dns_nameservers"] == ["10.77.0.2"]
        know("10.77.0.100-199")
        READY(context, client, print)
        assert subnet["allocation_pools"] == [{"start": "10.77.0.101", "end": "10.77.0.199"}]


def test_a_vlan_in_the_inventory_takes_the_place_of_the_flat_network() -> None:
    consul = FakeConsul(ConsulState(SimClock()))
    wanted = VmNetwork.model_validate(
        {"vlan": 20, "subnet": "192.168.20.0/24", "range": "192.168.20.50-99"}
    )
    cluster = operator_world.cluster().model_copy(update={"vm_network": wanted})
    record = {"inventory": json.loads(inventory_content(cluster))}
    consul.kv.put(keys.CLUSTER_KEY, json.dumps(record))
    with serving(FakeOpenStack()) as made, connection.connected(made.login) as client:
        for _ in range(2):
            READY(SimpleNamespace(consul=lambda: consul), client, print)
        (network,) = networks.listed(client)
        assert networks.choose(client, cluster, "") == network
    assert (network.name, network.vlan, network.ranges) == ("vms", 20, (wanted.range,))


def test_a_cloud_is_prepared_once_and_follows_the_range_of_the_inventory(
    cloud: FakeOpenStack,
) -> None:
    assert len(cloud.there["networks"]) == len(cloud.there["subnets"]) == 1
    assert {each["name"] for each in cloud.there["flavors"].values()} == {*defaults.SIZES}
    assert cloud.quota == dict.fromkeys(cloud.quota, -1)
    assert cloud.network_quota == dict.fromkeys(cloud.network_quota, -1)
    (subnet,) = cloud.there["subnets"].values()
    assert subnet["gateway_ip"] is None
    assert subnet["enable_dhcp"] is False
    (image,) = cloud.there["images"].values()
    assert (image["status"], image["size"], image["os_admin_user"]) == ("active", 1004, "debian")
    cloud.asked.clear()
    cloud.quota["cores"] = cloud.network_quota["port"] = 64
    longer = Site(SITE.network, SITE.first, IPv4Address("10.0.0.250"))
    with connection.connected(cloud.login) as client:
        defaults.ensure(client)
        defaults.ensure_network(client, SITE)
        defaults.ensure_image(client, print)
        assert cloud.asked == []
        defaults.ensure_network(client, longer)
    assert cloud.asked == [("PUT", f"subnets/{subnet['id']}")]
    assert subnet["allocation_pools"] == [{"start": "10.0.0.201", "end": "10.0.0.250"}]


def test_the_vip_is_reserved_as_a_port_and_left_out_of_the_pool(cloud: FakeOpenStack) -> None:
    wider = Site(SITE.network, IPv4Address("10.0.0.191"), SITE.last, vip=IPv4Address("10.0.0.200"))
    with connection.connected(cloud.login) as client:
        defaults.ensure_network(client, wider)
        defaults.ensure_network(client, wider)
    ((port,), (subnet,)) = (cloud.there[kind].values() for kind in ("ports", "subnets"))
    assert (port["name"], port["fixed_ips"][0]["ip_address"]) == ("bob-vip", "10.0.0.200")
    assert [pool["end"] for pool in subnet["allocation_pools"]] == ["10.0.0.199", "10.0.0.249"]


def test_a_host_makes_the_first_image_when_this_machine_cannot(
    cloud: FakeOpenStack, monkeypatch: pytest.MonkeyPatch
) -> None:
    cloud.there["images"].clear()
    cloud.add("images", name=defaults.IMAGE, status="queued")  # of an interrupted attempt

    def feed(program: str, order: Sequence[bytes], timeout: float) -> None:
        assert program == "/opt/bob/bin/bob-agent --part bob.cloud"
        monkeypatch.setattr(sys, "stdin", io.StringIO(b"".join(order).decode()))
        assert on_host.main() == 0

    host: Any = SimpleNamespace(name="n1", feed=feed)
    monkeypatch.setenv("BOB_CACHE", "kept")
    monkeypatch.setenv("PATH", os.environ["PATH"])
    monkeypatch.setattr(on_host.logs, "start_daemon", lambda: None)
    monkeypatch.setattr(on_host.apt, "have", lambda programs, say: None)
    with connection.connected(cloud.login) as client:
        defaults.ensure_image_by(client, host, print)
    (image,) = cloud.there["images"].values()
    assert (image["status"], image["size"], image["os_admin_user"]) == ("active", 1004, "debian")


def test_image_and_network_are_made_while_the_cloud_starts(
    cloud: FakeOpenStack, monkeypatch: pytest.MonkeyPatch
) -> None:
    with connection.connected(cloud.login) as client:
        client.image.delete_image(defaults.find_image(client, defaults.IMAGE))
    logins: list[dict[str, str]] = []

    def login() -> dict[str, str]:
        logins.append(cloud.login)
        if len(logins) < 3:
            raise UsageError("there is no Keystone yet")
        return cloud.login

    monkeypatch.setattr(first_use, "PREPARE_PAUSE", 0.01)
    monkeypatch.setattr(first_use, "image_by_host", lambda context, cloud, say: None)
    networks: list[Any] = []
    monkeypatch.setattr(first_use, "ready", lambda context, cloud, say: networks.append(context))
    passing = {"keystone": {"n1"}, "glance": {"n1"}}
    context = context_with(passing)
    with first_use.preparing(context, login):
        wait_for(lambda: len(logins) == 3, what="an image", deadline=10.0, interval=0.01)
        assert networks == []
        passing["compute"] = {"n1"}
        wait_for(lambda: networks, what="a network", deadline=10.0, interval=0.01)
    assert networks == [context]
    with connection.connected(cloud.login) as client:
        assert defaults.find_image(client, defaults.IMAGE)


def test_a_cloud_that_fails_is_not_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    def login() -> dict[str, str]:
        raise UsageError("there is no Keystone yet")

    monkeypatch.setattr(guest, "ensure", lambda say: None)
    monkeypatch.setattr(first_use, "PREPARE_PAUSE", 0.01)
    context = context_with({"keystone": {"n1"}, "glance": {"n1"}})
    with pytest.raises(Temporary), first_use.preparing(context, login):
        raise Temporary("no service starts")


@pytest.fixture
def trial(cloud, monkeypatch):
    """Run the test VM on n1 and a new n2, and return the hosts that Nova had at its launch."""
    del cloud.hosts["n2"]
    hosts, start = [], launch.start
    monkeypatch.setattr(first_use, "REGISTER_PAUSE", 0.01)
    context = _cloud.load_context(None)
    context.consul().catalog = catalog_with({"compute": {"n1", "n2"}})
    monkeypatch.setattr(first_use, "image_by_host", lambda *_: None)
    monkeypatch.setattr(first_use.defaults, "lift_quota", lambda *_, **__: None)
    monkeypatch.setattr(launch, "start", lambda *given: hosts.extend(cloud.hosts) or start(*given))

    def run():
        first_use.try_one(context, lambda: cloud.login, print)
        return hosts

    return run


@pytest.mark.parametrize("old", ["up", "down"])
def test_it_waits_for_a_new_host_while_the_old_one_restarts(cloud, trial, monkeypatch, old):
    look, polls = room.look, []

    def starting(client):
        polls.append(found := look(client))
        cloud.hosts["n1"]["state"] = old
        if len(polls) == 4:
            cloud.hosts["n2"] = dict(HOST)
        return found

    monkeypatch.setattr(room, "look", starting)
    assert trial() == ["n1", "n2"]


def test_a_host_that_never_registers_does_not_fail_the_deployment(trial, monkeypatch):
    monkeypatch.setattr(first_use, "STRAGGLER_SECONDS", 0.05)
    assert trial() == ["n1"]
