"""Messages and cache of the release before go on under today's jobs, with all they hold."""

from __future__ import annotations

from functools import partial

import pytest

from tests.lab.clouds import BUILD_SECONDS, Cloud, ask_redis
from tests.lab.harness import LONG, Factory, Lab, await_true
from tests.lab.release import Released, unpacked

pytestmark = [
    pytest.mark.upgrade, pytest.mark.queue, pytest.mark.alone, pytest.mark.full,
    pytest.mark.timeout(2 * BUILD_SECONDS),
]  # fmt: skip
SERVICES = ("rabbitmq", "redis")
TEXTS = [str(number) for number in range(20)]


@pytest.fixture(scope="module")
def old(sandbox_factory: Factory, tmp_path_factory: pytest.TempPathFactory) -> Cloud:
    folder = tmp_path_factory.mktemp("release")
    made = Released(sandbox_factory("oldqueue", 3), folder / "state", unpacked(folder))
    made.bob("images", "build", *SERVICES, seconds=BUILD_SECONDS)
    made.bob("images", "push", *SERVICES, "--sandbox", made.sandbox.name)
    made.init()
    # Sandboxes share the registry's data, and the release would take today's tag as the newest.
    registry = made.sandbox.layout.registry_address
    images = (f"--image={name}={registry}/bob/{name}:bookworm" for name in SERVICES)
    made.bob("deploy", *SERVICES, *images, "--yes", seconds=BUILD_SECONDS)
    return Cloud(made)


def test_they_keep_what_they_hold(old: Cloud) -> None:
    ask = partial(ask_redis, old.bob("config", "get", "redis", "--reveal", "password").strip())

    def master() -> str:
        found = [each.address for each in old.instances("redis-master")]
        return found[0] if len(found) == 1 else ""

    old.messages().send("n2", "kept", TEXTS)
    first = await_true(master, what="a master", deadline=LONG, interval=1.0)
    assert ask(first, "SET", "kept", "1") == "OK"
    assert int(ask(first, "WAIT", "2", "10000")) == 2
    new = Cloud(Lab(old.lab.sandbox, old.lab.state))
    new.lab.bob("upgrade", "-f", str(new.lab.inventory), "--yes")
    new.bob("deploy", *SERVICES, "--yes")
    new.lab.sound()
    assert [len(new.instances(name)) for name in SERVICES] == [3, 3]
    now = await_true(master, what="a master", deadline=LONG, interval=1.0)
    assert ask(now, "GET", "kept") == "1"
    assert ask(now, "SET", "later", "1") == "OK"
    assert new.messages().take("n3", "kept") == TEXTS
