"""An image that was built again after all hosts were reinstalled."""

from __future__ import annotations

from bob.operations.duty import Do
from bob.operations.record import Request
from bob.operations.step import DONE
from bob.services.duties.services import ServiceKeeper
from bob.services.jobs import is_current
from bob.services.operations import replace_images
from bob.services.operations.replace_images import RecordImages
from bob.waiting import Deadline
from tests.unit.services.service_world import World

REBUILT = "registry.service.consul:8595/bob/demo@sha256:2"


def test_the_robot_runs_the_service_with_the_new_digest(monkeypatch):
    world = World()
    world.deploy("demo")
    monkeypatch.setattr(replace_images, "built", lambda *_: {"demo": REBUILT})
    step = RecordImages(world.catalogue, {"demo": "demo"})
    context = world.context(Request("replace-images", "demo"))
    step.apply(context, Deadline(60, world.clock))
    assert step.probe(context) == DONE

    for action in ServiceKeeper(world.catalogue).decide(world.view(), 0.0, {}):
        if isinstance(action, Do):
            action.act(context)
    assert REBUILT in str(world.job("demo"))
    assert is_current(world.catalogue, "demo", world.spec("demo"))
