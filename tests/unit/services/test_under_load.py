"""On saturated hosts services start in turn, and a slow instance is not restarted."""

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from bob.clients.consul import Check
from bob.clients.nomad import Allocation, JobState
from bob.keys import HEALTH_NODES, SATURATED_CPU
from bob.operations.record import Request
from bob.services import pacing, steps
from bob.services.catalogue import own_catalogue
from bob.services.duties.hung_instances import HungInstances
from healthcheck.node.host import CpuPressure
from tests.unit.services.service_world import NODE_NAMES, World


def job(name, *, healthy):
    instance = Allocation(f"{name}-1", name, "id", "running", healthy, 0)
    return JobState(name, "default", name, "service", False, 1, (instance,))


def first_restart(service, *, healthy=True, saturated=(), passes_at=None, part=""):
    """The second at which an instance whose check fails from second 0 on is restarted."""
    task = f"_nomad-task-{service}-1"
    check = Check("n1", "c", "c", "critical", "", task, service + part, type="http")
    view = replace(
        World().view(), jobs={service: job(service, healthy=healthy)}, services={service: {}}
    )
    duty, memory = HungInstances(own_catalogue()), {}
    for now in range(0, 3600, 10):
        seen = replace(
            view,
            failing=() if now == passes_at else (check,),
            saturated=frozenset({"n1"} if now in saturated else ()),
        )
        if duty.decide(seen, now, memory):
            return now
    return None


def test_a_hung_instance_is_restarted():
    assert first_restart("keystone") == 300


def test_a_hung_part_of_an_instance_counts_unless_its_check_tells_a_role():
    assert first_restart("nova", part="-console") == 300
    assert first_restart("nova", part="-metadata") == 300
    assert first_restart("nova", part="-master") is None


def test_time_on_a_saturated_host_does_not_count():
    assert first_restart("keystone", saturated=range(3600)) is None
    assert first_restart("keystone", saturated=range(100, 600)) == 800


def test_one_passed_check_starts_the_count_anew():
    assert first_restart("keystone", passes_at=290) == 600


def test_an_instance_gets_its_time_to_start():
    deadline = own_catalogue().service("keystone").update.deadline
    assert first_restart("keystone", healthy=None) == 300 + deadline


def test_a_service_without_restart_after_is_never_restarted():
    assert first_restart("mariadb") is None


@pytest.mark.parametrize(
    ("busy_hosts", "starting", "waits"), [(4, 3, True), (4, 2, False), (2, 3, False)]
)
def test_a_start_waits_its_turn_but_not_for_ever(monkeypatch, busy_hosts, starting, waits):
    world = World()
    for place, node in enumerate(NODE_NAMES):
        findings = [{"subject": SATURATED_CPU}] * (place < busy_hosts)
        world.consul.kv.put(HEALTH_NODES + node, json.dumps({"findings": findings}))
    jobs = [job("up", healthy=True), *(job(f"s{n}", healthy=None) for n in range(starting))]
    monkeypatch.setattr(world.nomad.state, "job_states", lambda: jobs)
    began = world.time.now()
    with pacing.paced(world.context(Request("deploy", "nova")), "nova"):
        assert world.time.now() - began == pytest.approx(pacing.PATIENCE_SECONDS * waits)
    assert set(world.said) <= {"nova: the CPUs are saturated; waiting for s0, s1, s2 to start"}
    assert bool(world.said) == waits


def test_saturation_does_not_flap(tmp_path):
    file = tmp_path / "cpu"
    pressure, seen = CpuPressure(file), []
    for percent in (70, 85, 70, 55, 70):
        file.write_text(f"some avg10={percent}.00 avg60=0.00 avg300=0.00 total=1\n")
        seen.append(pressure.sense())
    assert seen == [False, True, True, False, False]


def test_a_check_that_fails_again_after_it_has_passed_costs_no_attempt(monkeypatch):
    """The probes see an instance fail each time; the waits in between see it pass."""
    failing = SimpleNamespace(serving=False, settled=False)
    monkeypatch.setattr(steps, "judge", lambda _: failing)
    operation = World().deploy("demo")
    assert operation.state == "done"
    assert max(step.attempts for step in operation.steps) == 1
