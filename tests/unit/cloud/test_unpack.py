"""The early copy of the compute image, on hosts that are slower than the step's timeout."""

from types import SimpleNamespace

import pytest

from bob.cloud.operations.deploy_cloud import KIND
from bob.cloud.plan import COMPUTE, CloudPlan
from bob.cloud.steps import PurgeUnpackJob, UnpackCompute
from bob.operations.record import Request
from bob.operations.step import DONE, Phase
from bob.services.catalogue import Catalogue
from bob.waiting import Clock, Deadline
from tests.fakes.fake_nomad import FakeNomad
from tests.fakes.fake_nomad_state import Fleet
from tests.fakes.sim_clock import SimClock

JOB = "unpack-a1"


@pytest.fixture
def slow():
    """The step's context and a deadline, after the step has timed out."""
    time = SimClock()
    nomad, deadline = FakeNomad(Fleet(["n1"], time.now)), Deadline(1, Clock(time.now, time.advance))
    parse = nomad.jobs.parse
    nomad.jobs.parse = lambda *given: parse(*given) | {"ID": JOB}  # the fake ignores variables
    context = SimpleNamespace(nomad=nomad, operation=SimpleNamespace(id="A1"))
    step = UnpackCompute(Catalogue(), lambda _: {COMPUTE: SimpleNamespace(image="compute:1")})
    Phase("pull", "Pull", step).apply(context, deadline)
    assert time.now() >= step.timeout and step.probe(context) == DONE
    return context, deadline


def test_the_copy_continues_until_the_compute_service_runs(slow):
    context, deadline = slow
    assert [each.over for each in context.nomad.state.allocations(JOB)] == [False]
    plan = CloudPlan(services=(COMPUTE,), first=True)
    phases = {each.name: each for each in KIND.steps(Request(KIND.name, "c1", plan.params()))}
    last = phases["compute"]._parts[-1]
    assert isinstance(last, PurgeUnpackJob)
    Phase("compute", "Start", last).apply(context, deadline)
    assert context.nomad.jobs.get(JOB) is None


def test_an_abort_ends_the_copy(slow):
    context, deadline = slow
    UnpackCompute(Catalogue(), dict).undo(context, deadline)
    assert context.nomad.jobs.get(JOB) is None
