"""A cluster that gets compute HA, gets it otherwise, or has it no more, while VMs run."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, cast

import pytest

from bob.clients.consul import Acl, Policy, Token
from bob.errors import DeadlinePassed, GuardRefused, PreflightRefused, UsageError
from bob.keys import CLUSTER_KEY, SECRETS_KEY
from bob.operations.kind import refuse_guarded
from bob.operations.record import Request, State
from bob.provision.secrets import complete, dump
from bob.state.cluster_records import ClusterRecords
from bob.state.view import ClusterView, ComputeHost
from bob.upkeep.compute_ha import steps
from bob.upkeep.operations.settings import KIND
from bob.upkeep.rotation.absence import ABSENT_NODES
from inventory import Cluster, NetworkName
from tests.unit.services.node_agents import Agents
from tests.unit.services.service_world import World

RECORDS = ("computeha/lease/n1", "computeha/leader", "bob/secret/parts/computeha/bmc")


def records_of(world: World) -> ClusterRecords:
    return ClusterRecords(world.consul, lambda txn: txn.commit())


class Rights:
    """The tokens of a datacenter, by accessor id."""

    def __init__(self) -> None:
        self.tokens: dict[str, Token] = {}
        self.policies: dict[str, Policy] = {}

    def accessors(self) -> frozenset[str]:
        return frozenset(self.tokens)

    def ensure_policy(self, policy: Policy) -> None:
        self.policies[policy.name] = policy

    def ensure_token(self, token: Token) -> None:
        assert set(token.policies) - {"global-management"} <= set(self.policies)
        self.tokens[token.accessor_id] = token

    def delete_token(self, accessor: str) -> None:
        self.tokens.pop(accessor, None)

    def of_daemons(self) -> set[str]:
        return {t.description for t in self.tokens.values() if "computeha" in t.description}


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    monkeypatch.setattr(steps, "wanted_files", lambda *_: ())
    made = World()
    made.time.advance(60)
    made.cluster = with_compute(made.cluster)
    made.consul.acl = cast(Acl, Rights())
    made.consul.kv.put(SECRETS_KEY, dump(complete(None, made.cluster)))
    records_of(made).change_cluster(lambda _: made.cluster)
    return made


def with_compute(cluster: Cluster, **fields: Any) -> Cluster:
    """n1 and n4 are compute nodes; n1 to n3 are servers."""
    nodes = tuple(
        node.model_copy(update={"roles": ("compute",) if node.name in ("n1", "n4") else ()})
        for node in cluster.nodes
    )
    return cluster.model_copy(update={"nodes": nodes, **fields})


def cut_off(world: World, name: str) -> ClusterView:
    """The node is alive on another network than mgmt."""
    view, cluster = world.view(), records_of(world).cluster()
    seen = view.members[NetworkName.MGMT]
    networks = dict.fromkeys(
        (NetworkName.MGMT, NetworkName.STORAGE), cluster.networks[NetworkName.MGMT]
    )
    return replace(
        view,
        cluster=cluster.model_copy(update={"networks": networks}),
        members={
            NetworkName.MGMT: {n: m for n, m in seen.items() if n != name},
            NetworkName.STORAGE: seen,
        },
    )


def spec(section: object) -> Request:
    return Request("settings", "c1", {"compute_ha": section})


def rights(world: World) -> Rights:
    return cast(Rights, world.consul.acl)


def test_no_daemon_starts_before_it_may_renew_its_lease(world: World) -> None:
    agents, begun = Agents(world), {}

    def begins(node: str, args: dict[str, Any]) -> None:
        assert f"computeha of {node}" in rights(world).of_daemons()
        begun[node] = args

    agents.begins = begins
    done = world.carry_out(KIND, spec({"times": {"lease": 6}}))
    assert done.state is State.DONE
    assert list(begun) == ["n2", "n3", "n1", "n4"], "servers one by one, the leader last"
    for args in begun.values():
        assert args["restart"] == ["healthcheck", "computeha"], "nothing else is disturbed"
        assert args["stop"] == []
        assert not [pattern for pattern in args["remove"] if pattern.startswith(("/run", "/var"))]
    records = records_of(world)
    cluster = records.cluster()
    assert cluster.compute_ha and cluster.compute_ha.times.lease == 6
    assert complete(records.secrets(), cluster) == records.secrets()
    assert "computeha/pause" in rights(world).policies["bob-requests"].rules


def test_it_goes_without_a_trace_and_only_when_every_daemon_has_ended(world: World) -> None:
    Agents(world)
    world.carry_out(KIND, spec({}))
    for key in RECORDS:
        world.consul.kv.put(key, "{}")
    agents = Agents(world)

    def begins(node: str, args: dict[str, Any]) -> None:
        assert world.consul.kv.get("computeha/pause"), "who goes early is not taken for lost"
        assert f"computeha of {node}" in rights(world).of_daemons(), "it still renews its lease"
        assert (args["stop"], args["restart"]) == (["computeha"], ["healthcheck"])
        assert "/var/lib/bob/computeha/*" in args["remove"]

    agents.begins = begins
    world.cluster = with_compute(world.cluster, compute_ha=records_of(world).cluster()
                                 .compute_ha)  # fmt: skip
    world.carry_out(KIND, spec(None), "op2")
    assert rights(world).of_daemons() == set()
    assert "computeha" not in rights(world).policies["bob-requests"].rules
    assert world.consul.kv.keys("computeha/") == ()
    assert world.consul.kv.keys("bob/secret/parts/computeha/") == ()
    assert ("compute_ha") not in world.consul.kv.get(CLUSTER_KEY).json()["inventory"]  # type: ignore[union-attr]


@pytest.mark.parametrize(
    ("section", "says"),
    [
        ({"times": {"lease": 1}}, "compute_ha.times.lease: 1 s < 6 s"),
        ({"matrix": {"up": "none"}}, "compute_ha.matrix: rows are missing"),
        ({"mode": "on"}, "compute_ha"),
    ],
)
def test_a_request_against_the_laws_is_refused(world: World, section: object, says: str) -> None:
    with pytest.raises(UsageError, match=says):
        KIND.check(spec(section), world.view())


def test_it_does_not_go_while_a_host_is_shut(world: World) -> None:
    view = replace(world.view(), compute={"n1": ComputeHost(), "n4": ComputeHost(0, "fenced")})
    with pytest.raises(PreflightRefused, match="n4 could never be unfenced"):
        KIND.check(spec(None), view)
    with pytest.raises(PreflightRefused, match="n4 could never be unfenced"):
        KIND.check(spec({"mode": "observe"}), view)
    KIND.check(spec({}), view)


def test_it_does_not_go_while_a_host_would_kill_its_vms(world: World) -> None:
    """n4 has lost mgmt alone: nobody can tell its daemon to end before its token is gone."""
    Agents(world)
    world.carry_out(KIND, spec({}))
    view = cut_off(world, "n4")
    with pytest.raises(PreflightRefused, match="n4 is unreachable on mgmt"):
        KIND.check(spec(None), view)
    KIND.check(spec({}), view)


def test_a_host_that_is_cut_off_meanwhile_keeps_its_token(world: World) -> None:
    Agents(world)
    world.carry_out(KIND, spec({}))
    Agents(world, away="n4")
    context = replace(world.context(spec(None), "op2"), look=lambda *_: cut_off(world, "n4"))
    given_up = context.operation.model_copy(update={"accepted": (ABSENT_NODES,)})
    with pytest.raises(DeadlinePassed, match="n4"):
        world.engine(KIND, spec(None), "op2").run("op2", replace(context, operation=given_up))
    assert "computeha of n4" in rights(world).of_daemons()


def test_a_node_that_is_away_is_told(world: World) -> None:
    view = world.view()
    members = {net: {n: m for n, m in seen.items() if n != "n4"}
               for net, seen in view.members.items()}  # fmt: skip
    with pytest.raises(GuardRefused, match="n4 down"):
        refuse_guarded(KIND.guards(spec({}), replace(view, members=members)), ())
    assert not list(KIND.guards(Request("settings", "c1", {"server_grace": 60}), view))


def test_other_settings_disturb_nobody(world: World) -> None:
    request = Request("settings", "c1", {"server_grace": 60})
    assert [step.name for step in KIND.steps(request)] == ["take-over"]
    assert KIND.scopes(request, world.view()) == ("cluster",)
