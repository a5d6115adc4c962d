"""The configuration of the daemon: each damage is named by its key, and no value is shown."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from bob.errors import Permanent
from bob.paths import Exposed
from computeha.config import Action, HaConfig, Limits, Mode, OwnNetwork, Patience, matrix
from computeha.model import UPLINK_CUT, Isolation, Link, Times

TOKEN, KEY = "6b1e3a0c-secret", "a-key-of-events"
GOOD: dict[str, Any] = {
    "cluster": "c1",
    "node": "n1",
    "token": TOKEN,
    "event_key": KEY,
    "networks": {
        "mgmt": {"address": "10.101.0.11", "http_port": 8500},
        "storage": {"address": "10.102.0.11", "http_port": 8510},
    },
    "compute": True,
    "observer": False,
    "mode": "act",
    "times": {"lease": 20, "margin": 6.5},
    "isolation": "keep",
    "patience": {"fences": 5, "confirm": 4},
    "limits": {"hosts": 2},
    "matrix": {},
    "shared_disks": True,
    "watchdog": "/dev/watchdog",
    "compute_unit": "nova-compute",
    "metrics_port": 8593,
    "echo_port": 8592,
}
ROWS = {"up up": "none", "up down": "fence", "down up": "alert", "down down": "none"}


def written(folder: Path, content: object, mode: int = 0o600) -> Path:
    file = folder / "computeha.json"
    file.write_text(content if isinstance(content, str) else json.dumps(content))
    file.chmod(mode)
    return file


def test_it_is_read_as_it_was_written_and_what_is_missing_has_its_default(tmp_path: Path) -> None:
    found = HaConfig.load(written(tmp_path, GOOD))
    assert found.networks == (
        OwnNetwork("mgmt", "10.101.0.11", 8500),
        OwnNetwork("storage", "10.102.0.11", 8510),
    )
    assert (found.mode, found.isolation) == (Mode.ACT, Isolation.KEEP)
    assert found.times == Times(lease=20.0, margin=6.5)
    assert found.patience == Patience(fences=5, confirm=4.0)
    assert found.limits == Limits(hosts=2)
    assert found.matrix.action({"mgmt": Link.UP, "storage": Link.DOWN}) is Action.FENCE
    assert TOKEN not in repr(found) and KEY not in repr(found)


def test_the_rows_of_the_inventory_are_taken(tmp_path: Path) -> None:
    found = HaConfig.load(written(tmp_path, GOOD | {"matrix": ROWS})).matrix
    assert found.action({"mgmt": Link.DOWN, "storage": Link.UP}) is Action.ALERT
    assert found.action({"mgmt": Link.DOWN, "storage": Link.DOWN}) is Action.NONE


@pytest.mark.parametrize(
    ("change", "named"),
    [
        ({"node": 3}, "node"),
        ({"token": None}, "token"),
        ({"compute": "yes"}, "compute"),
        ({"echo_port": True}, "echo_port"),
        ({"mode": "sleep"}, "mode"),
        ({"isolation": ""}, "isolation"),
        ({"times": 3}, "times"),
        ({"times": {"lease": "8"}}, "times.lease"),
        ({"times": {"leese": 8}}, "times.leese"),
        ({"times": {"lease": True}}, "times.lease"),
        ({"patience": {"fences": 2.5}}, "patience.fences"),
        ({"matrix": {"up up": "none"}}, "matrix"),
        ({"matrix": ROWS | {"up up": "explode"}}, "matrix.up up"),
        ({"matrix": ROWS | {"up unknown": "none"}}, "matrix.up unknown"),
        ({"matrix": ROWS | {"up": "none"}}, "matrix.up"),
        ({"networks": []}, "networks"),
        ({"networks": {"mgmt": 1}}, "networks.mgmt"),
        ({"networks": {"mgmt": {"address": "10.1", "http_port": 1}}}, "networks.mgmt.address"),
        ({"networks": {"mgmt": {"address": "10.0.0.1"}}}, "networks.mgmt.http_port"),
        ({"surprise": 1}, "surprise"),
    ],
)
def test_what_is_wrong_is_named_by_its_key(
    tmp_path: Path, change: dict[str, Any], named: str
) -> None:
    with pytest.raises(Permanent, match=rf"damaged \(at {named}\)") as error:
        HaConfig.load(written(tmp_path, GOOD | change))
    assert TOKEN not in str(error.value)
    assert "bob init" in error.value.cure


@pytest.mark.parametrize("content", ["", "{", "[]", '"text"'])
def test_something_else_is_damaged(tmp_path: Path, content: str) -> None:
    with pytest.raises(Permanent, match="is damaged"):
        HaConfig.load(written(tmp_path, content))


def test_a_file_that_others_may_read_is_refused(tmp_path: Path) -> None:
    with pytest.raises(Exposed):
        HaConfig.load(written(tmp_path, GOOD, 0o644))


def test_the_program_says_what_is_missing_and_what_to_do(tmp_path: Path) -> None:
    argv = [sys.executable, "-m", "computeha", "--config", str(tmp_path / "none.json")]
    ended = subprocess.run(argv, capture_output=True, text=True, timeout=60)
    assert ended.returncode == 1
    assert "does not exist" in ended.stderr and "bob init" in ended.stderr


@pytest.mark.parametrize(
    ("down", "uplink", "action"),
    [
        ("", "mgmt", Action.NONE),
        ("mgmt", "mgmt", Action.FENCE),
        ("mgmt", "", Action.ALERT),
        ("", UPLINK_CUT, Action.MIGRATE),
        ("mgmt", UPLINK_CUT, Action.FENCE),
        ("tenant", "mgmt", Action.MIGRATE),
    ],
)
def test_the_nic_that_carries_the_guests_counts(down: str, uplink: str, action: Action) -> None:
    names = ("mgmt", "storage", "tenant")
    links = {name: Link.DOWN if name == down else Link.UP for name in names}
    assert matrix(names, {}).action(links, uplink) is action
