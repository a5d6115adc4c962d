"""A robot with a bug says so, and goes on as far as it can."""

from __future__ import annotations

import importlib
import threading
import time
from collections.abc import Iterator, Sequence

import pytest

from bob.clients.nomad import Nomad
from bob.election import Elector
from bob.operations.duty import Action, Duty, duties
from bob.robot.leading import Robot
from bob.waiting import wait_for
from inventory import NetworkName
from tests.fakes.session_memory import SessionInMemory
from tests.fakes.threaded_consul import ThreadedConsul, ThreadedState
from tests.unit.members.server_views import view


@pytest.fixture
def leader() -> Iterator[Elector]:
    elector = Elector(ThreadedConsul(ThreadedState(), "n1"), "n1", SessionInMemory())
    over = threading.Event()

    def elect() -> None:
        while not over.is_set():
            elector.step()

    thread = threading.Thread(target=elect, daemon=True)
    thread.start()
    yield elector
    over.set()
    thread.join(10)


def test_a_leader_that_cannot_begin_is_not_healthy(leader: Elector) -> None:
    def broken() -> tuple[Duty, ...]:
        raise ImportError("half of it is missing")

    robot = Robot("n1", {NetworkName.MGMT: ThreadedConsul(ThreadedState(), "n1")}, leader,
                  lambda: Nomad("http://127.0.0.1:1"), attends_to=broken)  # fmt: skip
    stop = threading.Event()
    thread = threading.Thread(target=robot.run, args=(stop,), daemon=True)
    thread.start()
    wait_for(lambda: not robot.healthy(), what="it is unhealthy", deadline=10)
    assert "n1 is the leader but idle: BUG: ImportError" in robot.sentence()
    stop.set()
    thread.join(10)


class Hanging:
    """A duty that never comes to an end."""

    name, interval = "hanging", 1.0

    def __init__(self) -> None:
        self.begun, self.over = threading.Event(), threading.Event()

    def decide(self, *_: object) -> Sequence[Action]:
        self.begun.set()
        self.over.wait()
        return ()


def test_a_leader_whose_duties_hang_shows_no_progress(
    leader: Elector, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Then systemd ends it, and another one leads."""
    monkeypatch.setattr("bob.robot.leading.ATTEND_PATIENCE", 1.0)
    duty, stop, beats = Hanging(), threading.Event(), [0.0]

    def beat(_: float) -> None:
        beats[0] = time.monotonic()

    robot = Robot("n1", {NetworkName.MGMT: ThreadedConsul(ThreadedState(), "n1")}, leader,
                  lambda: Nomad("http://127.0.0.1:1"), attends_to=lambda: (duty,),
                  look=lambda *_: view())  # fmt: skip
    thread = threading.Thread(target=robot.run, args=(stop, beat), daemon=True)
    thread.start()
    assert duty.begun.wait(10)
    assert beats[0]

    def quiet() -> bool:
        return time.monotonic() > beats[0] + 1.0  # the leader looks five times in a second

    wait_for(quiet, what="no progress is shown", deadline=20)
    duty.over.set()
    wait_for(lambda: not quiet(), what="it goes on", deadline=20)
    stop.set()
    thread.join(10)


def test_a_duty_that_cannot_be_loaded_stops_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    load = importlib.import_module

    def failing(name: str) -> object:
        if name.endswith(".quorum"):
            raise ImportError(name)
        return load(name)

    duties.cache_clear()
    everything = {duty.name for duty in duties()}
    duties.cache_clear()
    monkeypatch.setattr("bob.operations.duty.importlib.import_module", failing)
    assert {duty.name for duty in duties()} == everything - {"quorum"}
    monkeypatch.undo()
    duties.cache_clear()
