"""What refuses an operation only for a moment does not end it; what stays does."""

from __future__ import annotations

from typing import Any, cast

import pytest

from bob.errors import BobError, GuardRefused, NotYet, UsageError
from bob.robot.epoch import Views
from bob.robot.performing import GUARD_SECONDS, judge_by, outlast
from bob.waiting import Clock
from tests.fakes.sim_clock import SimClock


class Judge:
    """It refuses until `sound`; `calls` are the moments when it was asked."""

    def __init__(self, sound: float, refusal: type[BobError] = GuardRefused) -> None:
        self.time, self.sound, self.refusal = SimClock(), sound, refusal
        self.calls: list[float] = []
        self.said: list[str] = []

    def __call__(self) -> None:
        self.calls.append(self.time.now())
        if self.time.now() < self.sound:
            raise self.refusal("n3 is not healthy in Nomad")

    def outlast(self) -> None:
        outlast(self, self.said.append, Clock(self.time.now, self.time.advance))


@pytest.mark.parametrize("refusal", [GuardRefused, NotYet])
def test_what_passes_is_waited_for_and_told(refusal: type[BobError]) -> None:
    judge = Judge(7.0, refusal)
    judge.outlast()
    assert 7.0 <= judge.calls[-1] < 10.0
    assert set(judge.said) == {"waiting: n3 is not healthy in Nomad"}


def test_nothing_is_waited_for_when_no_guard_refuses() -> None:
    judge = Judge(sound=0.0)
    judge.outlast()
    assert judge.calls == [0.0]
    assert judge.said == []


def test_what_stays_is_refused_in_the_end() -> None:
    judge = Judge(sound=1000.0)
    with pytest.raises(GuardRefused):
        judge.outlast()
    assert GUARD_SECONDS <= judge.time.now() < GUARD_SECONDS + 5


def test_what_was_wrong_from_the_start_is_not_waited_for() -> None:
    def judge() -> None:
        raise UsageError("there is no such node")

    time = SimClock()
    with pytest.raises(UsageError):
        outlast(judge, print, Clock(time.now, time.advance))
    assert time.now() == 0.0


@pytest.mark.parametrize("alone", [False, True])
def test_a_service_that_has_just_been_deployed_is_known(alone: bool) -> None:
    time = SimClock()
    services = ["web"]
    views = Views(lambda: cast("Any", tuple(services)), Clock(time.now, time.advance))
    judged: list[Any] = []

    def judge(view: Any) -> None:
        judged.append(view)
        if "mail" not in view:
            raise UsageError("there is no service 'mail'")

    with pytest.raises(UsageError):
        judge_by(views, judge, alone)
    services.append("mail")
    time.advance(0.5)
    judge_by(views, judge, alone)
    assert judged[-1] == ("web", "mail")
    del judged[:]
    judge_by(views, judge, alone=False)
    assert judged == [("web", "mail")], "who is not refused costs no look"
