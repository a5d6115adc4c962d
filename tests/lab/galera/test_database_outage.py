"""A database of the release before grows to three nodes, and outlives the loss of all power."""

from __future__ import annotations

import pytest

from tests.lab.end_state import nomad
from tests.lab.galera.database import BUILD_SECONDS, sql
from tests.lab.harness import LONG, Factory, Lab, await_true, power
from tests.lab.release import Released, unpacked

pytestmark = [
    pytest.mark.full, pytest.mark.alone, pytest.mark.upgrade, pytest.mark.timeout(7200),
]  # fmt: skip
NODES = ("n1", "n2", "n3")


@pytest.fixture(scope="module")
def old(sandbox_factory: Factory, tmp_path_factory: pytest.TempPathFactory) -> Released:
    folder = tmp_path_factory.mktemp("release")
    made = Released(sandbox_factory("olddata", 3), folder / "state", unpacked(folder))
    made.bob("images", "build", "mariadb", seconds=BUILD_SECONDS)
    made.bob("images", "push", "mariadb", "--sandbox", made.sandbox.name)
    made.init()
    # Sandboxes share the registry's data, and the release would take today's tag as the newest.
    image = f"--image=mariadb={made.sandbox.layout.registry_address}/bob/mariadb:bookworm"
    made.bob("deploy", "mariadb", image, "--yes", seconds=BUILD_SECONDS)
    return made


def running(lab: Lab) -> list[str]:
    found = nomad(lab).state.allocations("mariadb")
    return sorted(each.node_name for each in found if each.running)


def rows(lab: Lab, node: str) -> list[str]:
    return sql(lab, node, "SELECT id FROM shop.orders ORDER BY id")


def test_a_single_database_of_the_release_before_grows_with_its_data(old: Released) -> None:
    (home,) = running(old)
    sql(old, home, "CREATE DATABASE shop; CREATE TABLE shop.orders (id INT PRIMARY KEY)")
    sql(old, home, "INSERT INTO shop.orders VALUES (1), (2)")
    lab = Lab(old.sandbox, old.state)
    lab.bob("upgrade", "-f", str(lab.inventory), "--yes")
    assert running(lab) == [home], "a newer Bob alone changes nothing about it"
    assert "lacks mariadb-backup" in lab.bob("deploy", "mariadb", "--yes", code=2).stderr
    lab.bob("images", "build", "--release", "zed", "mariadb", seconds=BUILD_SECONDS)
    lab.bob("images", "push", "--release", "zed", "mariadb", "--sandbox", lab.sandbox.name)
    lab.bob("deploy", "mariadb", "--yes", seconds=BUILD_SECONDS)
    assert rows(lab, home) == ["1", "2"]
    # One instance is healthy, too, until the robot has scaled it out.
    await_true(lambda: running(lab) == [*NODES], what="three", deadline=BUILD_SECONDS, interval=2)
    lab.sound(deadline=BUILD_SECONDS)
    assert running(lab) == [*NODES]
    assert [rows(lab, node) for node in NODES] == [["1", "2"]] * 3


def test_it_begins_again_when_all_power_was_lost(old: Released) -> None:
    lab = Lab(old.sandbox, old.state)
    writer = next(node for node in NODES if sql(lab, node, "SELECT @@global.read_only") == ["0"])
    sql(lab, writer, "INSERT INTO shop.orders VALUES (3)")
    power(lab.sandbox, NODES, "off")
    power(lab.sandbox, NODES, "on")
    await_true(lambda: takes_writes(lab) or None, what="a writer", deadline=LONG, interval=2)
    lab.sound()
    assert [rows(lab, node) for node in NODES] == [["1", "2", "3"]] * 3


def takes_writes(lab: Lab) -> bool:
    """Whether the program beside one of the servers says so, as haproxy asks it."""
    return any(
        lab.on(name, f"curl --silent --fail --max-time 3 http://{address}:3308/writer", check=False)
        for name, address in lab.sandbox.layout.mgmt_addresses.items()
    )
