"""An instance that outlives its allocation is taken out of Consul's catalog."""

from dataclasses import replace
from unittest.mock import Mock, call

import pytest

from bob.clients.consul import Check, ServiceInstance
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


def test_the_sweep_is_repeated_while_a_stale_instance_fails():
    assert [*map(len, decided(*[view("complete")] * 4))] == [0, 1, 0, 1]
    assert [*map(len, decided(*[view("running")] * 4))] == [0, 1, 0, 0]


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
        (view("lost", service="sidecar"), None, 1),
        (view("pending"), "pending", 0),
        (view(service="of-another-namespace"), None, 0),
        (view(node="not-alive"), None, 0),
        (view(nomad_known=False), None, 0),
    ],
)
@pytest.mark.parametrize("status", ["passing", "critical"])
def test_only_an_instance_that_has_ended_is_deregistered(seen, now, removed, status):
    context = Mock(view=lambda: seen)
    context.consul.catalog.service.return_value = []
    context.consul.catalog.checks.return_value = [replace(seen.failing[0], status=status)]
    context.nomad.state.allocations.return_value = view(now).jobs["registry"].allocations
    decided(view(), view())[-1][-1].act(context)
    assert context.consul.catalog.deregister_service.mock_calls == [call("n3", INSTANCE)] * removed


@pytest.mark.parametrize(("status", "removed"), [("lost", 1), ("running", 0)])
def test_a_service_without_a_check_is_swept_too(status, removed):
    context, alive = (
        Mock(view=lambda: view(status)),
        Check("n3", "serfHealth", "", "passing", "", "", ""),
    )
    context.consul.catalog.checks.return_value = [alive]
    context.consul.catalog.service.return_value = [
        ServiceInstance("n3", INSTANCE, "registry", "", 0, (), (alive,))
    ]
    context.nomad.state.allocations.return_value = view(status).jobs["registry"].allocations
    decided(view(), view())[-1][-1].act(context)
    assert context.consul.catalog.deregister_service.mock_calls == [call("n3", INSTANCE)] * removed
