"""Programs that are silent are found out, and those of others are not."""

from __future__ import annotations

import importlib
import sys
from types import ModuleType

import pytest


@pytest.fixture
def program(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    monkeypatch.setitem(sys.modules, "pymysql", ModuleType("pymysql"))
    return importlib.import_module("sidecars.openstack.alive")


@pytest.mark.parametrize(
    ("seconds", "silent"),
    [
        ({"nova-conductor": 3, "nova-scheduler": 9}, []),
        ({"nova-conductor": 3, "nova-scheduler": 61}, ["nova-scheduler"]),
        ({"nova-conductor": 61, "nova-scheduler": 600}, ["nova-conductor", "nova-scheduler"]),
        ({"nova-conductor": 3}, ["nova-scheduler"]),
        ({"nova-conductor": 3, "nova-scheduler": 3, "nova-osapi_compute": 9999}, []),
    ],
)
def test_a_program_without_a_sign_of_life_is_told(
    program: ModuleType, seconds: dict[str, int], silent: list[str]
) -> None:
    assert program.silent(seconds, ("nova-conductor", "nova-scheduler")) == silent
