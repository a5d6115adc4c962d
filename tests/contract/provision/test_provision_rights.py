"""What the tokens of bob-agents and of operators may do in a real Consul with these rules."""

from __future__ import annotations

import uuid
from collections.abc import Callable, Iterator
from dataclasses import replace

import pytest

from bob import toolchain
from bob.clients.consul import Consul, Token
from bob.clients.http import Refused, Unreachable
from bob.provision.access import consul_access
from bob.provision.policies import ha_policy
from bob.provision.secrets import Secrets, complete, new_token
from bob.waiting import wait_for
from inventory import Cluster, NetworkName
from tests.contract.clients.loopback_agents import consul_agent

START_SECONDS = 60.0
OWN = "host11"  # the name of the node that the agent runs on
KEYS = (
    "bob/active/servers",
    "bob/cluster",
    "bob/facts/host11",
    "bob/facts/host12",
    "bob/history/01A",
    "bob/leader",
    "bob/nodes/host12",
    "bob/ops/01A",
    "bob/pause",
    "bob/schema",
    "bob/storage/report",
    "bob/secret/nodes/host11/agent.json",
    "bob/secret/nodes/host12/agent.json",
    "bob/secret/secrets.json",
    "bob/services/demo",
    "bob/tasks/host11/01A",
    "bob/tasks/host12/01A",
    "config/demo/params",
    "health/cluster",
    "health/leader",
    "health/nodes/host11",
    "health/nodes/host12",
    "bob/secret/parts/healthcheck/nomad",
    "bob/secret/parts/computeha/bmc",
    "computeha/asked/host12",
    "computeha/hosts/host12",
    "computeha/leader",
    "computeha/lease/host11",
    "computeha/lease/host12",
    "computeha/orders/host11",
    "computeha/orders/host12",
    "computeha/pause",
)
ClientOf = Callable[[str], Consul]


@pytest.fixture(scope="module")
def granted() -> Secrets:
    return complete(None, CLUSTER)


CLUSTER = Cluster.model_validate(
    {
        "name": "c1",
        "networks": {"mgmt": {"cidr": "10.1.0.0/16"}},
        "nodes": [
            {
                "name": f"host{number}",
                "addresses": {"mgmt": f"10.1.0.{number}"},
                "roles": ["compute"],
            }
            for number in (11, 12)
        ],
        "compute_ha": {},
    }
)


@pytest.fixture(scope="module")
def client_of(granted: Secrets, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClientOf]:
    """A client by its token, of a Consul that has all policies and tokens, and all `KEYS`."""
    binary = toolchain.ensure_for_sandbox(["consul"]).consul.path
    with consul_agent(binary, tmp_path_factory.mktemp("consul")) as agent:
        manager = Consul(agent.address, agent.token, agent.ca_file)

        def ready() -> bool:
            try:
                return manager.catalog.serf_health(OWN) == "passing"
            except Unreachable:
                return False

        wait_for(ready, what="Consul answers", deadline=START_SECONDS)
        access = consul_access(CLUSTER, NetworkName.MGMT, [OWN], granted)
        for policy in access.policies:
            manager.acl.ensure_policy(policy)
        for token in access.tokens:
            manager.acl.ensure_token(token)
        for key in KEYS:
            manager.kv.put(key, "value")
        yield lambda token: Consul(agent.address, token, agent.ca_file)


def read(client: Consul) -> set[str]:
    """Keys that can be read one by one; a list leaves out what may not be seen."""
    found = {key for key in KEYS if allowed(lambda key=key: client.kv.get(key))}
    assert set(client.kv.keys("")) <= found
    return found


def written(client: Consul) -> set[str]:
    return {key for key in KEYS if allowed(lambda key=key: client.kv.put(key, "value"))}


def allowed(call: Callable[[], object]) -> bool:
    try:
        call()
    except Refused as refusal:
        assert refusal.status == 403, refusal
        return False
    return True


def test_a_bob_agent_sees_and_writes_what_is_its_own(client_of: ClientOf, granted: Secrets) -> None:
    client = client_of(granted.bob_agents[OWN].get_secret_value())
    assert written(client) == {"bob/tasks/host11/01A", "bob/facts/host11"}
    assert read(client) == {
        *written(client),
        "bob/secret/nodes/host11/agent.json",
        "bob/cluster",
        "bob/leader",
        "bob/nodes/host12",
        "bob/pause",
    }
    client.agent.self()
    client.agent.register_service("bob", 10, "notes", "passing")
    client.agent.update_check("bob", "warning", "one sentence")
    assert not allowed(lambda: client.agent.register_service("nomad", 10, "notes", "passing"))
    assert not allowed(lambda: client.session.create("n", ttl=10, lock_delay=1))
    assert not allowed(client.acl.accessors)


def test_a_bob_agent_works_with_transactions_on_its_tasks_only(
    client_of: ClientOf, granted: Secrets
) -> None:
    client = client_of(granted.bob_agents[OWN].get_secret_value())
    assert client.txn().set("bob/tasks/host11/01A", "x").commit().ok
    assert not allowed(client.txn().set("bob/tasks/host12/01B", "x").commit)
    assert not allowed(client.txn().set("bob/leader", "x").commit)


@pytest.mark.parametrize("server", [True, False])
def test_a_healthcheck_tells_of_its_own_node_and_on_servers_of_the_cluster(
    client_of: ClientOf, granted: Secrets, server: bool
) -> None:
    client = client_of(granted.healthchecks[OWN if server else "host12"].get_secret_value())
    own = {"health/nodes/host11" if server else "health/nodes/host12"}
    whole = {"health/cluster", "health/leader"} if server else set()
    assert written(client) == own | whole
    seen = {
        "bob/leader", "bob/nodes/host12", "bob/secret/parts/healthcheck/nomad", "bob/storage/report"
    }  # fmt: skip
    assert read(client) == own | whole | (seen if server else set())
    assert [member.name for member in client.agent.members()] == [OWN]
    client.agent.register_service("nodecheck", 10, "notes", "passing")
    client.agent.update_check("nodecheck", "warning", "a table")
    client.agent.deregister_service("nodecheck")
    register = lambda name: client.agent.register_service(name, 10, "notes", "passing")  # noqa: E731
    assert allowed(lambda: register("clustercheck")) is server
    assert not allowed(lambda: register("bob"))
    assert allowed(lambda: client.session.create("n", ttl=10, lock_delay=1)) is server
    assert not allowed(client.acl.accessors)
    if server:
        assert client.operator.raft().leader
        assert {check.service_name for check in client.catalog.checks()} >= {"clustercheck"}
        client.catalog.deregister_service(OWN, "clustercheck")
        client.agent.deregister_service("clustercheck")


def joins(client: Consul) -> bool:
    """Nobody is there to be joined: only whether it may try."""
    try:
        return allowed(lambda: client.agent.join("127.0.0.1:9"))
    except Unreachable:
        return True


def test_a_compute_node_renews_its_lease_and_reads_its_order(
    client_of: ClientOf, granted: Secrets
) -> None:
    client = client_of(granted.compute_ha["host12"].get_secret_value())
    assert written(client) == {"computeha/lease/host12"}
    assert read(client) == {"computeha/lease/host12", "computeha/orders/host12"}
    own = client.txn().set("computeha/lease/host12", "x").get("computeha/orders/host12")
    assert own.commit().ok
    assert [member.name for member in client.agent.members()] == [OWN]
    assert not allowed(lambda: client.event.fire("computeha", {"to": "host11"}))
    assert not allowed(lambda: client.session.create("n", ttl=10, lock_delay=1))
    assert not allowed(client.acl.accessors)
    assert not joins(client), "this is the agent of another node"
    client.agent.register_service("computeha", 10, "notes", "passing")
    client.agent.deregister_service("computeha")


def test_a_server_judges_compute_nodes_and_tells_them(
    client_of: ClientOf, granted: Secrets
) -> None:
    client = client_of(granted.compute_ha[OWN].get_secret_value())
    own = {key for key in KEYS if key.startswith("computeha/")}
    assert written(client) == own, "also the order for the compute node on the same host"
    seen = {"bob/cluster", "bob/nodes/host12", "bob/secret/parts/computeha/bmc"}
    assert read(client) == own | seen
    client.event.fire("computeha", {"to": "host12"})
    assert not allowed(lambda: client.event.fire("deploy", {}))
    listener = client_of(granted.compute_ha["host12"].get_secret_value())
    heard = wait_for(lambda: listener.event.read("computeha").value, what="event", deadline=10)
    assert b"host12" in heard[-1].payload
    client.session.create("n", ttl=10, lock_delay=1)
    assert joins(client)
    assert not allowed(client.acl.accessors)


@pytest.mark.parametrize("server", [True, False])
def test_on_other_networks_there_are_leases_and_orders_only(
    client_of: ClientOf, granted: Secrets, server: bool
) -> None:
    manager = client_of(granted.robot[NetworkName.MGMT].get_secret_value())
    rules = ha_policy(CLUSTER.node(OWN), NetworkName.STORAGE, server=server)
    policy = replace(rules, name=f"storage-{server}")
    manager.acl.ensure_policy(policy)
    secret = new_token().get_secret_value()
    manager.acl.ensure_token(Token(str(uuid.uuid4()), secret, "a test", (policy.name,)))
    client = client_of(secret)
    leases, orders = ({f"computeha/{kind}/host{number}" for number in (11, 12)}
                      for kind in ("lease", "orders"))  # fmt: skip
    own_lease, own_order = "computeha/lease/host11", "computeha/orders/host11"
    assert written(client) == ({own_lease} | orders if server else {own_lease})
    assert read(client) == (leases | orders if server else {own_lease, own_order})
    assert allowed(lambda: client.event.fire("computeha", {})) is server


def test_the_command_line_records_requests_and_nothing_else(
    client_of: ClientOf, granted: Secrets
) -> None:
    client = client_of(granted.requests.get_secret_value())
    secret = {key for key in KEYS if key.startswith("bob/secret/")}
    assert read(client) == set(KEYS) - secret
    assert written(client) == {
        "bob/ops/01A", "bob/active/servers", "bob/pause", "bob/services/demo", "bob/history/01A",
        "computeha/asked/host12", "computeha/pause",
    }  # fmt: skip
    assert not allowed(lambda: client.kv.delete("bob/leader"))
    assert not allowed(client.txn().set("bob/leader", "x").commit)
    assert not allowed(client.acl.accessors)


def test_an_operator_looks_only(client_of: ClientOf, granted: Secrets) -> None:
    client = client_of(granted.operator.get_secret_value())
    assert read(client) == {key for key in KEYS if not key.startswith("bob/secret/")}
    assert written(client) == set()
    assert not allowed(lambda: client.kv.delete("bob/leader"))


def test_the_robot_may_do_everything(client_of: ClientOf, granted: Secrets) -> None:
    client = client_of(granted.robot[NetworkName.MGMT].get_secret_value())
    assert read(client) == written(client) == set(KEYS)
    assert client.acl.accessors()
