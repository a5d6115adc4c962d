"""The database of a cluster, as an operator sees it: backed up, spoilt, and brought back."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from tests.lab.galera.database import BUILD_SECONDS, sql, told
from tests.lab.harness import DEGRADED, LONG, Factory, Lab, await_true

pytestmark = [pytest.mark.full, pytest.mark.alone, pytest.mark.timeout(7200)]
NODES = ("n1", "n2", "n3")


@pytest.fixture(scope="module")
def lab(sandbox_factory: Factory, tmp_path_factory: pytest.TempPathFactory) -> Lab:
    made = Lab(sandbox_factory("data", 3), tmp_path_factory.mktemp("state"))
    made.bob("images", "build", "mariadb", seconds=BUILD_SECONDS)
    made.bob("images", "push", "mariadb", "--sandbox", made.sandbox.name)
    made.init()
    made.bob("deploy", "mariadb", "--yes", seconds=BUILD_SECONDS)
    return made


def test_what_was_lost_comes_back_on_every_node(lab: Lab, tmp_path: Path) -> None:
    assert told(lab)["sentence"].endswith("any one node may fail.")
    writer = told(lab)["writer"]
    sql(lab, writer, "CREATE DATABASE shop; CREATE TABLE shop.orders (id INT PRIMARY KEY)")
    sql(lab, writer, "INSERT INTO shop.orders VALUES (1), (2)")
    lab.bob("db", "backup", "--to", str(tmp_path), "--yes")
    (file,) = tmp_path.iterdir()
    kept = json.loads(lab.bob("db", "backups", "-o", "json").stdout)["backups"]
    assert file.name == f"mariadb-{kept[0]['id']}.backup"
    assert writer not in (kept[0]["node"], kept[0]["source"])

    sql(lab, writer, "DROP DATABASE shop")
    refused = lab.bob("db", "restore", "--yes", code=6)
    assert "--accept data-loss" in refused.stderr
    lab.bob("db", "restore", "--accept", "data-loss", "--yes", seconds=BUILD_SECONDS)
    for node in NODES:
        assert sql(lab, node, "SELECT id FROM shop.orders") == ["1", "2"]
        assert "before-restore-" in lab.on(node, "ls /var/lib/bob/mariadb-aside")
    assert told(lab)["healthy"]

    writer = told(lab)["writer"]
    sql(lab, writer, "DROP DATABASE shop")
    lab.on(kept[0]["node"], "rm /var/lib/bob/mariadb-backups/*")
    damaged = tmp_path / "half"
    damaged.write_bytes(file.read_bytes()[:-1000])
    lab.bob("db", "restore", str(damaged), "--accept", "data-loss", "--yes", code=2)
    assert told(lab)["healthy"], "nothing stopped for it"


def test_a_node_that_fails_is_told(lab: Lab) -> None:
    writer = told(lab)["writer"]
    other = next(node for node in NODES if node != writer)
    lab.sandbox.bmc(other).power("off")
    try:
        await_true(
            lambda: "is not reporting" in lab.bob("db", "status", code=DEGRADED).stderr,
            what=f"{other} is missed", deadline=LONG, interval=2.0,
        )  # fmt: skip
        refused = lab.bob("db", "accept", writer, "--accept", "data-loss", "--yes", code=3)
        assert "no decision is needed" in refused.stderr
    finally:
        lab.sandbox.bmc(other).power("on")
    await_true(lambda: well(lab), what="all are back", deadline=LONG, interval=2.0)


def well(lab: Lab) -> bool:
    words = lab.command("db", "status")
    return subprocess.run(words, capture_output=True, env=lab.environment).returncode == 0
