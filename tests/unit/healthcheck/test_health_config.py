"""The keys of this daemon's configuration.

What may be wrong with the file of any daemon is shown by the tests of `computeha.config`.
"""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from bob.errors import Permanent
from healthcheck.config import HealthConfig, OwnNetwork

TOKEN = "6b1e3a0c-secret"
GOOD: dict[str, Any] = {
    "cluster": "c1",
    "node": "n1",
    "token": TOKEN,
    "networks": {"mgmt": {"address": "10.101.0.11", "http_port": 8500, "https_port": 8501}},
    "units": ["nomad"],
    "echo_port": 8592,
    "metrics_port": 8591,
    "watches_cluster": True,
    "consul_ca": "/etc/bob/consul-mgmt/ca.pem",
    "nomad": "https://127.0.0.1:4646",
    "nomad_ca": "/etc/bob/nomad/ca.pem",
}


def written(folder: Path, content: object) -> Path:
    file = folder / "healthcheck.json"
    file.write_text(json.dumps(content))
    file.chmod(0o600)
    return file


def test_it_is_read_as_it_was_written(tmp_path: Path) -> None:
    found = HealthConfig.load(written(tmp_path, GOOD))
    assert found.networks == (OwnNetwork("mgmt", "10.101.0.11", 8500, 8501),)
    assert (found.token, found.units, found.watches_cluster) == (TOKEN, ("nomad",), True)


@pytest.mark.parametrize(
    ("change", "named"),
    [
        ({"watches_cluster": "yes"}, "watches_cluster"),
        ({"units": "nomad"}, "units"),
        ({"units": [1]}, "units"),
        ({"networks": {"mgmt": {"address": "10.0.0.1"}}}, "networks.mgmt.http_port"),
        ({"surprise": 1}, "surprise"),
    ],
)
def test_what_is_wrong_is_named_by_its_key(
    tmp_path: Path, change: dict[str, Any], named: str
) -> None:
    with pytest.raises(Permanent, match=rf"damaged \(at {named}\)") as error:
        HealthConfig.load(written(tmp_path, GOOD | change))
    assert TOKEN not in str(error.value)
    assert "bob init" in error.value.cure


def test_the_program_says_what_is_missing_and_what_to_do(tmp_path: Path) -> None:
    argv = [sys.executable, "-m", "healthcheck", "--config", str(tmp_path / "none.json")]
    ended = subprocess.run(argv, capture_output=True, text=True, timeout=60)
    assert ended.returncode == 1
    assert "does not exist" in ended.stderr and "bob init" in ended.stderr
