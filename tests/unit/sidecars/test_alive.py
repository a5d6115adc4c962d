"""Programs that are silent are found out, and those of others are not."""

from __future__ import annotations

import importlib
import socket
import sys
from types import ModuleType

import pytest


@pytest.fixture
def program(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    monkeypatch.setitem(sys.modules, "pymysql", ModuleType("pymysql"))
    module = importlib.import_module("sidecars.openstack.alive")
    monkeypatch.setattr(module.pymysql, "Error", LookupError, raising=False)
    return module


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


def test_a_silent_worker_is_critical_unless_rabbitmq_or_the_database_is_down(program, monkeypatch):
    ages = {"nova-conductor": 3, "nova-scheduler": 61}
    monkeypatch.setattr(program, "ages", lambda *_: ages)
    with socket.create_server(("127.0.0.1", 0)) as broker:
        config = {"DEFAULT": {"transport_url": f"rabbit://127.0.0.1:{broker.getsockname()[1]}"}}
        assert program.check("nova", ["conductor"], config) == (200, "all alive")
        status, reason = program.check("nova", ["conductor", "scheduler"], config)
        assert (status, reason) == (503, "no heartbeat for 60 s: nova-scheduler")
    assert program.check("nova", ["scheduler"], config)[0] == 200
    monkeypatch.setattr(program, "ages", lambda *_: ages["the database is down"])
    assert program.check("nova", ["scheduler"], config)[0] == 200


def test_only_a_passing_result_is_reused(program):
    now, results = [0.0], iter([(503, "first"), (200, "second"), (503, "third")])
    check = program.CachedCheck(lambda: next(results), lambda: now[0])
    assert [check("/")[1] for _ in range(3)] == ["first", "second", "second"]
    now[0] = program.PASSED_SECONDS
    assert check("/") == (503, "third")
