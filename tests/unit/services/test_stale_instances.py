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


def actions(*views):
    """What the last of these views leads to."""
    memory = {}
    return [
        StaleInstances().decide(each, number * GRACE_SECONDS, memory)
        for number, each in enumerate(views)
    ][-1]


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
