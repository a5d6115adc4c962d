"""What an instance of the cluster's registry copies from another one, and when it is healthy."""

from __future__ import annotations

import pytest

from bob.provision.agents import REGISTRY_PORT, REGISTRY_SERVICE
from bob.services.catalogue import own_catalogue
from sidecars.registry.copies import Held, Lack, lacking
from sidecars.registry.registry import BUSY_SECONDS, LATE_SECONDS, REST_SECONDS, State

WEB = "bob/web"


def has(*images: str, **tags: tuple[str, float]) -> dict[str, Held]:
    return {WEB: Held(images=list(images), tags={tag: list(each) for tag, each in tags.items()})}


@pytest.mark.parametrize(
    ("mine", "theirs", "copied"),
    [
        pytest.param({}, {}, [], id="nobody has anything"),
        pytest.param(has("a"), {}, [], id="the other is new"),
        pytest.param({}, has("a"), [Lack(WEB, "a")], id="a repository"),
        pytest.param(has("a"), has("a", "b"), [Lack(WEB, "b")], id="an image"),
        pytest.param(
            has("a"), has("a", new=("a", 5)), [Lack(WEB, "a", "new", 5)], id="a tag"
        ),
        pytest.param(
            has("a", "b", new=("a", 5)), has("a", "b", new=("b", 6)), [Lack(WEB, "b", "new", 6)],
            id="a tag that was moved there",
        ),
        pytest.param(
            has("a", "b", new=("a", 5)), has("a", "b", new=("b", 4)), [],
            id="a tag that was moved here",
        ),
        pytest.param(
            has("a", new=("a", 5)), has("a", new=("", 6)), [], id="a tag being written there"
        ),
        pytest.param(
            has("a", new=("", 6)), has("a", new=("a", 5)), [], id="a tag being written here"
        ),
    ],
)  # fmt: skip
def test_what_is_copied(mine: dict[str, Held], theirs: dict[str, Held], copied: list[Lack]) -> None:
    assert list(lacking(mine, theirs)) == copied


def test_what_lacks_at_the_start_is_no_registry_yet_and_later_something_may_be_on_its_way() -> None:
    state = State()
    assert state.fault
    state.note("an image", 1.0)
    assert state.fault == "an image"
    state.note("", 2.0)
    assert not state.fault
    state.note("a new image", 3.0)
    state.note("a new image", 2.0 + LATE_SECONDS)
    assert not state.fault
    state.note("a new image", 3.0 + LATE_SECONDS)
    assert state.fault == "a new image"
    state.note("", 4.0 + LATE_SECONDS)
    assert not state.fault


def test_an_instance_is_at_rest_when_nothing_is_new_for_a_while() -> None:
    state = State()
    assert state.is_due(news=False, now=0.0)
    state.note("", 0.0)
    assert state.is_due(news=False, now=BUSY_SECONDS - 1)
    state.note("", BUSY_SECONDS)
    assert not state.is_due(news=False, now=BUSY_SECONDS + 1)
    assert state.is_due(news=False, now=BUSY_SECONDS + REST_SECONDS)
    assert state.is_due(news=True, now=BUSY_SECONDS + 1)
    state.note("an image", BUSY_SECONDS + 1)
    assert not state.fault and state.is_due(news=False, now=BUSY_SECONDS + 2)


def test_hosts_trust_the_port_that_the_service_has() -> None:
    assert own_catalogue().service(REGISTRY_SERVICE).ports["registry"] == REGISTRY_PORT
