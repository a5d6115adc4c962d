"""When what ran on a silent host is started elsewhere, and when that is left to Nomad."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock

import pytest

from bob.clients.consul import MemberStatus
from bob.members.duties.lost_nodes import DUTY
from bob.operations.duty import Do, Say
from bob.state.view import MAINTENANCE, ClusterView
from inventory import NetworkName
from tests.unit.members.server_views import cluster, view

BOTH = (NetworkName.MGMT, NetworkName.STORAGE)


def silent(
    found: ClusterView,
    *names: str,
    on: tuple[NetworkName, ...] = BOTH,
    status: MemberStatus = MemberStatus.FAILED,
) -> ClusterView:
    members = {
        network: {
            name: replace(m, status=status) if name in names and network in on else m
            for name, m in seen.items()
        }
        for network, seen in found.members.items()
    }
    return replace(found, members=members)


def down(found: ClusterView, name: str) -> ClusterView:
    return replace(found, nodes={**found.nodes, name: replace(found.nodes[name], status="down")})


def titles(found: ClusterView) -> list[str]:
    return [a.title for a in DUTY.decide(found, 0.0, {}) if isinstance(a, Do)]


def test_a_host_that_is_silent_everywhere_is_forgotten_by_nomad() -> None:
    (title,) = titles(silent(view(), "n4"))
    assert "n4" in title


@pytest.mark.parametrize("back", [False, True])
def test_a_host_that_is_back_by_then_is_not_forgotten(back: bool) -> None:
    found = silent(view(), "n4")
    now = silent(view(), "n4", on=(NetworkName.MGMT,)) if back else found
    networks = {
        network: Mock(agent=Mock(members=Mock(return_value=tuple(members.values()))))
        for network, members in now.members.items()
    }
    context = Mock(networks=networks)
    (action,) = DUTY.decide(found, 0.0, {})
    assert isinstance(action, Do)
    action.act(context)
    assert context.nomad.nodes.purge.called is not back


@pytest.mark.parametrize(
    "found",
    [
        view(),
        silent(view(), "n4", on=(NetworkName.MGMT,)),
        silent(view(), "n4", on=(NetworkName.STORAGE,)),
        silent(view(), "n4", status=MemberStatus.LEFT),
        down(silent(view(), "n4"), "n4"),
        replace(silent(view(), "n4"), nomad_known=False),
    ],
    ids=["sound", "mgmt only", "storage only", "left", "down already", "Nomad unknown"],
)
def test_the_rest_is_left_to_nomad(found: ClusterView) -> None:
    assert not DUTY.decide(found, 0.0, {})


def test_a_node_in_maintenance_keeps_what_is_noted_of_it() -> None:
    found = silent(view(), "n4")
    specs = {**found.specs, "n4": found.specs["n4"].model_copy(update={"state": MAINTENANCE})}
    assert not DUTY.decide(replace(found, specs=specs), 0.0, {})


def test_when_much_is_silent_it_may_be_us() -> None:
    actions = DUTY.decide(silent(view(), "n4", "n5"), 0.0, {})
    assert [type(action) for action in actions] == [Say]


def test_one_network_is_no_second_opinion() -> None:
    found = silent(view(), "n4")
    alone = cluster()
    networks = {NetworkName.MGMT: alone.networks[NetworkName.MGMT]}
    assert not DUTY.decide(
        replace(found, cluster=alone.model_copy(update={"networks": networks})), 0.0, {}
    )
