"""The step that has a host build images: it follows the job of Nomad, whichever host does it."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from bob.clients.nomad import Allocation
from bob.errors import Permanent
from bob.operations.record import Request
from bob.services.catalogue import own_catalogue
from bob.services.deploy import images
from bob.services.operations import deploy
from bob.services.operations.deploy import BuildImages
from bob.waiting import Deadline
from tests.unit.services.service_world import World

IMAGES = {"api": "keystone"}
REFERENCE = "registry.service.consul:8595/bob/keystone@sha256:1"


def builder(node: str, status: str) -> Allocation:
    return Allocation(f"{status} on {node}", "build", node, status, None, 0, node_name=node)


class Nomad:
    """A job whose allocations are looked at once each; the last look holds."""

    def __init__(self, *looks: tuple[Allocation, ...], known: bool = False) -> None:
        self._looks = list(looks)
        self.job: dict[str, Any] | None = {"Stop": False} if known else None
        self.registered: list[Any] = []
        self.jobs = SimpleNamespace(
            get=lambda name: self.job, parse=lambda text, variables: variables,
            register=self._register, deregister=self._deregister,
        )  # fmt: skip
        self.state = SimpleNamespace(allocations=lambda name: self._look())
        self.rollouts = SimpleNamespace(log=lambda allocation, *_: f"first\n{allocation}\n")

    def _look(self) -> tuple[Allocation, ...]:
        return self._looks.pop(0) if len(self._looks) > 1 else self._looks[0]

    def _register(self, job: Any) -> None:
        self.registered.append(job)
        self.job = {"Stop": False}

    def _deregister(self, name: str, *, purge: bool) -> None:
        self.job = None


def registry(digest):
    """An instance whose only tag points to `digest()`."""
    return SimpleNamespace(name="registry", tags=lambda _: ["1"], digest=lambda *_: digest())


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    monkeypatch.setattr(deploy, "built", lambda context, images: {"api": REFERENCE})
    monkeypatch.setattr(images, "instances", lambda *_: [registry(lambda: "sha256:1")])
    return World()


def apply(world: World, nomad: Nomad) -> None:
    context = world.context(Request("deploy", "api", {"build": IMAGES}))
    context.nomad = nomad  # type: ignore[assignment]
    BuildImages(own_catalogue(), IMAGES).apply(context, Deadline(600, world.clock))


@pytest.mark.parametrize("known", [False, True], ids=["new", "begun under another leader"])
def test_it_goes_on_when_the_host_that_builds_is_lost(world: World, known: bool) -> None:
    lost = builder("n1", "lost")
    nomad = Nomad(
        (builder("n1", "running"),), (lost,), (lost, builder("n2", "running")),
        (lost, builder("n2", "complete")), known=known,
    )  # fmt: skip
    apply(world, nomad)
    assert world.said[:3] == [
        "n1: running on n1", "waiting for a host to build them", "n2: running on n2",
    ]  # fmt: skip
    assert len(nomad.registered) == (0 if known else 1)
    assert nomad.job is None


def test_a_host_that_cannot_build_says_why_and_another_attempt_begins_anew(world: World) -> None:
    nomad = Nomad((builder("n1", "failed"),))
    with pytest.raises(Permanent, match=r"cannot build keystone: n1: failed on n1.*images push"):
        apply(world, nomad)
    assert nomad.job is None


@pytest.mark.parametrize("before", [None, "sha256:unpatched"])
def test_it_waits_for_an_instance_that_has_not_copied_the_new_image(world, monkeypatch, before):
    copied = world.clock.now() + 40
    lagging = registry(lambda: "sha256:new" if world.clock.now() >= copied else before)
    monkeypatch.setattr(images, "instances", lambda *_: [lagging, registry(lambda: "sha256:new")])
    apply(world, Nomad((builder("n2", "complete"),)))
    assert lagging.digest() == "sha256:new"
