"""An instance that outlives its allocation is taken out of Consul's catalog."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from bob.clients.consul import Check
from bob.clients.nomad import Allocation, JobState
from bob.services.duties.stale_instances import GRACE_SECONDS, StaleInstances
from tests.unit.services.service_world import World

ID = "2cc9e2b1-01e6-c011-8a74-19f46f8a2790"
INSTANCE = f"_nomad-task-{ID}-group-registry-registry-registry"


def view(status=None, service="registry", node="n3", **changes):
    """The check fails. Without a `status`, Nomad no longer lists its allocation."""
    allocations = (Allocation(ID, "registry", "id", status, None, 0),) if status else ()
    return replace(
        World().view(),
        jobs={
            "registry": JobState(
                "registry", "default", "registry", "service", False, 1, allocations
            )
        },
        services={"registry": {}},
        failing=(Check(node, "c", "c", "critical", "", INSTANCE, service),),
        **changes,
    )


def decided(*views):
    memory = {}
    return [
        StaleInstances().decide(each, number * GRACE_SECONDS, memory)
        for number, each in enumerate(views)
    ]


def actions(*views):
    """The removals that the last of these views leads to."""
    return [each for each in decided(*views)[-1] if each.title.startswith("deregister")]


@pytest.mark.parametrize("stale", [view(), view("complete"), view("lost", service="sidecar")])
def test_it_is_deregistered_after_the_grace_period(stale):
    assert actions(stale) == actions(stale, view("running"), stale) == []
    (action,), context = actions(stale, stale), Mock()
    action.act(context)
    context.consul.catalog.deregister_service.assert_called_once_with("n3", INSTANCE)


@pytest.mark.parametrize(
    "kept",
    [
        view("running"),
        view("pending"),
        view(service="of-another-namespace"),
        view(node="not-alive"),
        view(nomad_known=False),
    ],
)
def test_others_stay(kept):
    assert actions(kept, kept, kept) == []


def test_passing_checks_are_read_once_after_a_change():
    running, ended = (replace(view(each), failing=()) for each in ("running", "complete"))
    assert [*map(len, decided(*[running] * 3, *[ended] * 3))] == [0, 1, 0, 0, 1, 0]


@pytest.mark.parametrize(
    ("seen", "now", "removed"),
    [
        (view("complete"), "complete", 1),
        (view(), None, 1),
        (view(), "running", 0),
        (view("running"), "running", 0),
        (view(nomad_known=False), None, 0),
    ],
)
def test_one_whose_check_still_passes_is_deregistered_too(seen, now, removed):
    context = Mock(view=lambda: seen)
    context.consul.catalog.checks.return_value = [replace(seen.failing[0], status="passing")]
    context.nomad.state.allocations.return_value = view(now).jobs["registry"].allocations
    decided(view(), view())[-1][-1].act(context)
    assert context.consul.catalog.deregister_service.call_count == removed
