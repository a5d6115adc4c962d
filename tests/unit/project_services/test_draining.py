"""A drain waits for its host's load balancers to fail over."""

import pytest

from bob.errors import DeadlinePassed
from bob.operations.record import Request
from bob.operations.step import DONE
from bob.project_services.netns import sense
from bob.project_services.netns.draining import MoveNamespaces
from bob.state.cluster_records import ClusterRecords
from bob.waiting import Deadline
from sidecars.netns.records import PLACEMENTS, STATES
from tests.unit.project_services.test_placement import MASTER, placed
from tests.unit.services.service_world import World


@pytest.fixture
def world(monkeypatch):
    """Host a is up, and the master of a load balancer."""
    made = World()
    store = ClusterRecords(made.consul, lambda txn: txn.commit())
    store.put(f"{PLACEMENTS}web", placed("ab").dump())
    store.put(f"{STATES}a/web", MASTER.dump())
    monkeypatch.setattr(made.consul.catalog, "serf_health", lambda _: "passing")
    return made


def drain(world):
    """Return the step's warnings."""
    step, context = MoveNamespaces(), world.context(Request("maintain", "a"))
    assert step.probe(context) != DONE
    step.apply(context, Deadline(step.timeout, world.clock))
    assert step.probe(context) == DONE
    return step.warnings


def test_it_waits_for_a_service_that_is_restarting(world, monkeypatch):
    status, back = sense.status, world.clock.now() + 60
    monkeypatch.setattr(world.consul.catalog, "passing_nodes", lambda _: {*"b"})

    def later(consul):
        if world.clock.now() >= back:
            consul.kv.delete(f"{STATES}a/web")
        return status(consul)

    monkeypatch.setattr(sense, "status", later)
    assert drain(world) == ()


@pytest.mark.parametrize(("healthy", "where"), [("bc", "a"), ("a", "any other host")])
def test_a_broken_service_is_a_warning(world, monkeypatch, healthy, where):
    monkeypatch.setattr(world.consul.catalog, "passing_nodes", lambda _: {*healthy})
    assert drain(world) == (f"the web did not fail over: netns is not healthy on {where}",)


def test_it_fails_if_healthy_services_do_not_fail_over(world, monkeypatch):
    monkeypatch.setattr(world.consul.catalog, "passing_nodes", lambda _: {*"ab"})
    with pytest.raises(DeadlinePassed, match="it still runs the web"):
        drain(world)


@pytest.mark.parametrize("health", ["critical", ""])
def test_it_does_not_wait_for_a_host_that_is_down(world, monkeypatch, health):
    monkeypatch.setattr(world.consul.catalog, "serf_health", lambda _: health)
    assert MoveNamespaces().probe(world.context(Request("remove-node", "a"))) == DONE
