"""When keys may be rotated, and when certificates are without being asked."""

from __future__ import annotations

from dataclasses import replace

import pytest

from bob.clients.api import Quorum
from bob.errors import PreflightRefused, UsageError
from bob.members.servers.judge import unsound
from bob.operations.duty import Do, Say, Submit
from bob.operations.record import Request
from bob.state.view import ClusterView, ComputeHost
from bob.upkeep.duties.certificates import DUTY
from bob.upkeep.operations.rotate import KIND, WHAT
from bob.upkeep.rotation.absence import ABSENT_NODES
from inventory import NetworkName
from inventory.model import ComputeHa
from tests.unit.members.server_views import NOW, changed, quorum, view

DAY = 86400.0
EVERYTHING = sorted(WHAT)


@pytest.mark.parametrize("what", EVERYTHING)
def test_a_sound_cluster_is_rotated_at_once(what: str) -> None:
    request = Request("rotate", what)
    KIND.check(request, view())
    assert not list(KIND.guards(request, view()))
    assert not list(KIND.warnings(request, view()))
    assert KIND.steps(request)
    assert KIND.scopes(request, view()) == ("cluster", "servers")


def test_what_is_not_known_is_not_rotated() -> None:
    with pytest.raises(UsageError, match="'tyres' cannot be rotated") as error:
        KIND.check(Request("rotate", "tyres"), view())
    assert all(what in error.value.cure for what in EVERYTHING)


@pytest.mark.parametrize(
    ("found", "reason"),
    [
        (view(down=["n3"]), "n3 is not healthy in Consul mgmt"),
        (view(runs=["n1", "n2"]), "n3 is not a voter"),
        (changed(view(), nodes={}), "n1 is not ready in Nomad"),
    ],
)
def test_every_server_has_to_be_sound(found: ClusterView, reason: str) -> None:
    with pytest.raises(PreflightRefused, match=reason):
        KIND.check(Request("rotate", "tokens"), found)


@pytest.mark.parametrize(
    "found",
    [
        view(raft=quorum(stable=3)),
        changed(view(), consul={NetworkName.MGMT: Quorum(quorum().raft, None)}),
        changed(view(), nomad=Quorum(), nodes={}, nomad_known=False),
    ],
)
def test_what_is_only_late_is_waited_for_later(found: ClusterView) -> None:
    KIND.check(Request("rotate", "tokens"), found)
    assert unsound(found)


@pytest.mark.parametrize(
    ("what", "guards", "warnings"), [("gossip", 1, 0), ("tokens", 1, 0), ("certificates", 0, 1)]
)
def test_a_node_that_is_away_would_be_locked_out(what: str, guards: int, warnings: int) -> None:
    request, found = Request("rotate", what), view(down=["n5"])
    KIND.check(request, found)
    standing = list(KIND.guards(request, found))
    assert [guard.name for guard in standing] == [ABSENT_NODES] * guards
    assert len(list(KIND.warnings(request, found))) == warnings
    assert all("n5 down" in guard.reason for guard in standing)


def cut_off(role: str = "compute", **fields: object) -> ClusterView:
    """n5 has lost mgmt alone, in a cluster with compute HA."""
    found = view(compute_ha={})
    nodes = tuple(
        node.model_copy(update={"roles": (role,) if node.name == "n5" else ()})
        for node in found.cluster.nodes
    )
    return changed(
        found,
        cluster=found.cluster.model_copy(update={"nodes": nodes}),
        members={**found.members, NetworkName.MGMT: view(down=["n5"]).members[NetworkName.MGMT]},
        **fields,
    )


def test_a_host_whose_vms_would_be_killed_is_not_given_up() -> None:
    request = Request("rotate", "tokens", accepted=(ABSENT_NODES,))
    with pytest.raises(PreflightRefused, match=r"n5 is unreachable on mgmt .* kill them") as error:
        KIND.check(request, cut_off())
    assert "alive on storage," in error.value.message
    assert "power it off" in error.value.cure


@pytest.mark.parametrize(
    ("what", "found"),
    [
        ("tokens", view(down=["n5"], compute_ha={})),
        ("tokens", cut_off("storage")),
        ("tokens", cut_off(compute={"n5": ComputeHost(0, "fenced")})),
        ("certificates", cut_off()),
    ],
    ids=["off", "without VMs", "fenced", "certificates"],
)
def test_where_no_vm_would_die_the_operator_may_go_on(what: str, found: ClusterView) -> None:
    assert found.cluster.compute_ha == ComputeHa()
    KIND.check(Request("rotate", what), found)


def test_without_compute_ha_no_token_keeps_vms_alive() -> None:
    found = cut_off()
    cluster = found.cluster.model_copy(update={"compute_ha": None})
    KIND.check(Request("rotate", "tokens"), replace(found, cluster=cluster))


def until(days: float, **held: str) -> ClusterView:
    return changed(view(held=held), certificates_until=NOW.timestamp() + days * DAY)


@pytest.mark.parametrize(
    ("found", "desired"),
    [
        (until(200), False),
        (until(31), False),
        (until(29), True),
        (until(-1), True),
        (until(29, servers="01OP"), False),
        (until(29, cluster="01OP"), False),
    ],
)
def test_certificates_are_replaced_before_they_end(found: ClusterView, desired: bool) -> None:
    actions = DUTY.decide(found, 0.0, {})
    assert [type(action) for action in actions] == ([Submit] if desired else [])
    assert all(a.request == Request("rotate", "certificates") for a in actions)  # type: ignore[union-attr]


def test_the_end_of_certificates_is_noted_first() -> None:
    actions = DUTY.decide(view(), 0.0, {})
    assert [type(action) for action in actions] == [Do]


def absent_before(found: ClusterView, days: float = 20) -> ClusterView:
    """n5 was away while certificates were replaced; its own end in so many days."""
    ends = NOW.timestamp() + days * DAY
    late = found.specs["n5"].model_copy(update={"certificates_until": ends})
    return changed(
        found, certificates_until=NOW.timestamp() + 360 * DAY, specs={**found.specs, "n5": late}
    )


def test_a_node_that_is_back_gets_its_certificates_alone() -> None:
    (spec,) = DUTY.decide(absent_before(view()), 0.0, {})
    assert isinstance(spec, Submit)
    assert spec.request == Request("rotate", "certificates", {"nodes": ["n5"]})
    KIND.check(spec.request, view())
    assert KIND.scopes(spec.request, view()) == ("servers",)
    assert [step.name for step in KIND.steps(spec.request)] == ["roll-out", "absent", "note"]
    assert not DUTY.decide(absent_before(view(held={"servers": "01OP"})), 0.0, {})


def test_nomad_has_to_hear_a_node_that_is_back() -> None:
    """Gossip works without a valid certificate, and nothing else does."""
    found = absent_before(view())
    down = replace(found.nodes["n5"], status="down")
    (said,) = DUTY.decide(changed(found, nodes={**found.nodes, "n5": down}), 0.0, {})
    assert isinstance(said, Say)


@pytest.mark.parametrize(
    ("days", "says"),
    [
        (20, "n5 must be back on mgmt within 20 days"),
        (-1, "certificates of n5 expired while it was down: bring it back, then run bob init"),
    ],
)
def test_people_are_told_while_it_is_away(days: float, says: str) -> None:
    (said,) = DUTY.decide(absent_before(view(down=["n5"]), days), 0.0, {})
    assert isinstance(said, Say)
    assert says in said.text
