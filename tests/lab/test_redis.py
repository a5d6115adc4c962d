"""Redis after a power cut of every host, when the one with its master does not return."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.lab.clouds import BUILD_SECONDS, ask_redis
from tests.lab.end_state import consul
from tests.lab.harness import LONG, Factory, Lab, await_true, power

pytestmark = [pytest.mark.services, pytest.mark.full, pytest.mark.timeout(2 * BUILD_SECONDS)]


@pytest.fixture
def lab(sandbox_factory: Factory, tmp_path: Path) -> Iterator[Lab]:
    made = Lab(sandbox_factory("redis", 3), tmp_path)
    made.bob("images", "build", "redis", seconds=BUILD_SECONDS)
    made.trust_this_machine()
    made.init()
    made.bob("deploy", "redis", "--yes", "--cluster", made.sandbox.name, seconds=BUILD_SECONDS)
    yield made


def master(lab: Lab, without: str = "") -> list[tuple[str, str]]:
    """Node and address of those that pass as the master."""
    found = consul(lab).catalog.service("redis-master")
    return [(each.node, each.address) for each in found if each.passing and each.node != without]


def test_the_data_is_there_and_can_be_changed(lab: Lab) -> None:
    words = ("config", "get", "redis", "--reveal", "password", "--cluster", lab.sandbox.name)
    ask = partial(ask_redis, lab.bob(*words).stdout.strip())

    ((old, address),) = master(lab)
    assert ask(address, "SET", "kept", "1") == "OK"
    assert int(ask(address, "WAIT", "1", "10000")) >= 1
    everyone = [node.name for node in lab.sandbox.nodes]
    power(lab.sandbox, everyone, "off")
    power(lab.sandbox, [name for name in everyone if name != old], "on")

    def writes() -> str:
        found = master(lab, without=old)
        return found[0][1] if found and ask(found[0][1], "SET", "new", "1") == "OK" else ""

    address = await_true(writes, what="a master takes writes", deadline=LONG, interval=1.0)
    assert ask(address, "GET", "kept") == "1"
    power(lab.sandbox, [old], "on")
    (late,) = (str(node.addresses["mgmt"]) for node in lab.sandbox.nodes if node.name == old)
    await_true(lambda: ask(late, "GET", "new") == "1", what="the late host has it", deadline=LONG)

    def only() -> bool:
        return [found for _, found in master(lab)] == [address]

    await_true(only, what=f"{address} is still the master", deadline=LONG)
