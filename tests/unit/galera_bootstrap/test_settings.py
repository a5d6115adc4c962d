"""What the program beside a database server is told of the others."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from galera_bootstrap.settings import Settings

ALL = {"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3"}


def read(folder: Path, members: dict[str, str]) -> Settings:
    body: dict[str, Any] = {
        "name": "n2", "members": members, "cluster": "c", "consul": "", "token": "t",
        "folder": "/data", "aside": str(folder), "port": 1, "health_port": 2, "databases": "d",
        "cache": 3, "certificate": "peer.pem", "ca": "peer-ca.pem",
        "wait_minutes": 15,
    }  # fmt: skip
    file = folder / "settings.json"
    file.write_text(json.dumps(body))
    return Settings.read(file)


def test_a_node_that_consul_has_forgotten_is_still_waited_for(tmp_path: Path) -> None:
    assert read(tmp_path, ALL).members == ALL
    assert read(tmp_path, {**ALL, "n1": ""}).members == ALL
    assert read(tmp_path, {**ALL, "n1": "10.0.0.9"}).members["n1"] == "10.0.0.9"


def test_it_is_a_member_also_when_its_address_was_never_known(tmp_path: Path) -> None:
    assert read(tmp_path, {**ALL, "n1": ""}).members == {**ALL, "n1": ""}
    with pytest.raises(ValueError, match="n2 is not one of the members"):
        (tmp_path / "addresses.json").unlink()
        read(tmp_path, {**ALL, "n2": ""})
