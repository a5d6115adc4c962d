"""Which image hosts get for a service: the order of the places that may have one."""

from __future__ import annotations

import pytest

from bob.errors import UsageError
from bob.provision.agents import REGISTRY
from bob.services.catalogue import Service
from bob.services.deploy.images import Found, find
from bob.services.specs import RecordedSpec


class Registry:
    def __init__(self, name: str, *images: str) -> None:
        self.name = name
        self._images = images

    def tags(self, repository: str) -> list[str]:
        return ["bookworm"] if repository in self._images else []

    def digest(self, repository: str, tag: str) -> str | None:
        return f"sha256:{tag}" if tag in self.tags(repository) else None

    def packages(self, repository: str, digest: str) -> frozenset[str]:
        return frozenset({"keystone", "uwsgi"})


def service(name: str, pull: str | None) -> Service:
    return Service.model_validate(
        {"name": name, "title": name, "driver": "docker" if pull else "exec", "count": 1,
         "pull": pull}
    )  # fmt: skip


SERVICES = (service("api", "keystone"), service("tool", None))
NAMED, NAMED_EMPTY = Registry("10.0.0.1:5000", "bob/keystone"), Registry("10.0.0.1:5000")
OWN, OWN_EMPTY = Registry(REGISTRY, "bob/keystone"), Registry(REGISTRY)
ELSEWHERE, OLD = "quay.io/k/keystone:1", f"{REGISTRY}/bob/keystone@sha256:old"
IN_NAMED = "10.0.0.1:5000/bob/keystone@sha256:bookworm"
IN_OWN = f"{REGISTRY}/bob/keystone@sha256:bookworm"


@pytest.mark.parametrize(
    ("given", "named", "runs", "own", "image"),
    [
        pytest.param(ELSEWHERE, NAMED, OLD, OWN, ELSEWHERE, id="what the operator names"),
        pytest.param("", NAMED, OLD, OWN, IN_NAMED, id="the registry of the inventory"),
        pytest.param("", NAMED_EMPTY, "", OWN, IN_OWN, id="the cluster's own"),
        pytest.param("", None, OLD, OWN, IN_OWN, id="something newer in the cluster's own"),
        pytest.param("", None, ELSEWHERE, OWN, ELSEWHERE, id="what was chosen once stays"),
        pytest.param("", NAMED_EMPTY, ELSEWHERE, None, ELSEWHERE, id="what runs already"),
        pytest.param("", None, OLD, None, OLD, id="what runs, while no registry answers"),
    ],
)
def test_the_first_place_that_has_an_image_gives_it(
    given: str, named: Registry | None, runs: str, own: Registry | None, image: str
) -> None:
    known = {"api": RecordedSpec(count=1, image=runs)} if runs else {}
    found = find(SERVICES, known, {"api": given} if given else {}, named, lambda: own)
    assert found == Found(ready={"api": image})


def test_an_image_that_lacks_what_its_recipe_asks_for_by_now_is_made_anew() -> None:
    known = {"api": RecordedSpec(count=1, image=OLD)}
    same, more = ("keystone", "uwsgi"), ("keystone", "uwsgi", "python3-rbd")

    def found(packages: tuple[str, ...]) -> Found:
        return find(
            SERVICES, known, {}, None, lambda: OWN, ("keystone",), packages=lambda name: packages
        )

    assert found(same).ready == {"api": IN_OWN}
    assert found(more).missing == {"api": "keystone"}


def test_an_outdated_image_in_a_named_registry_is_refused_unless_it_is_given(monkeypatch):
    services = [SERVICES[0].model_copy(update={"pull_needs": ("uwsgi", "python3-rbd")})]
    with pytest.raises(UsageError, match="lacks python3-rbd: an older Bob") as raised:
        find(services, {}, {}, NAMED, lambda: None)
    assert "bob images build --release zed keystone" in raised.value.cure
    assert find(services, {}, {"api": IN_NAMED}, NAMED, lambda: None).ready == {"api": IN_NAMED}
    monkeypatch.setattr(NAMED, "packages", lambda *_: frozenset())  # not built by Bob
    assert find(services, {}, {}, NAMED, lambda: None).ready == {"api": IN_NAMED}


WANTED = {"api": "keystone"}


@pytest.mark.parametrize(
    ("here", "below", "expected"),
    [
        (True, True, Found(here=WANTED)),
        (False, True, Found(nearly=WANTED)),
        (False, False, Found(missing=WANTED)),
    ],
)
@pytest.mark.parametrize("own", [None, OWN_EMPTY])
@pytest.mark.parametrize("named", [None, NAMED_EMPTY])
def test_an_image_that_nobody_has_comes_from_this_machine_or_is_built(
    named: Registry | None, own: Registry | None, here: bool, below: bool, expected: Found
) -> None:
    found = find(
        SERVICES, {}, {}, named, lambda: own, ("keystone",),
        built=lambda name: here, nearly=lambda name: below,
    )  # fmt: skip
    assert found == expected


@pytest.mark.parametrize(
    ("named", "words"),
    [
        (None, "there is no image for"),
        (NAMED_EMPTY, "the registry 10.0.0.1:5000 has no image"),
    ],
)
def test_an_image_without_a_recipe_is_named_with_its_service(
    named: Registry | None, words: str
) -> None:
    with pytest.raises(UsageError, match=rf"{words}.*api \(keystone\)"):
        find(SERVICES, {}, {}, named, lambda: None, ("other",))
