"""Waits end, with a reason."""

from __future__ import annotations

import pytest

from bob.errors import DeadlinePassed, Temporary
from bob.waiting import Clock, Deadline, awaited, awaiting, wait_for


class Time:
    """A clock that moves only when somebody sleeps."""

    def __init__(self) -> None:
        self.now = 0.0
        self.clock = Clock(now=lambda: self.now, sleep=self.sleep)

    def sleep(self, seconds: float) -> None:
        self.now += seconds


def test_the_value_of_the_condition_is_returned() -> None:
    time = Time()
    values = iter([None, "", "there"])
    found = wait_for(lambda: next(values), what="it", deadline=Deadline(10, time.clock), interval=2)
    assert found == "there"
    assert time.now == 4


def test_it_is_told_meanwhile_and_the_end_may_be_another_error() -> None:
    time, told = Time(), list[float]()
    with pytest.raises(Temporary, match="timed out after 4 s waiting for: it"):
        wait_for(
            lambda: None, what="it", deadline=Deadline(4, time.clock), interval=2, late=Temporary,
            meanwhile=lambda: told.append(time.now),
        )  # fmt: skip
    assert told == [0, 2]


def test_a_condition_is_tried_even_when_there_is_no_time() -> None:
    assert wait_for(lambda: "there", what="it", deadline=Deadline(0, Time().clock)) == "there"


def test_a_passed_deadline_names_what_did_not_happen() -> None:
    time = Time()
    with pytest.raises(
        DeadlinePassed, match="timed out after 10 s waiting for: a leader"
    ) as caught:
        wait_for(lambda: None, what="a leader", deadline=Deadline(10, time.clock), cure="look")
    assert caught.value.exit_code == 7
    assert caught.value.cure == "look"
    assert 10 <= time.now <= 10.2


def test_the_condition_is_tried_once_more_after_the_deadline() -> None:
    time = Time()
    assert wait_for(
        lambda: time.now >= 10, what="it", deadline=Deadline(10, time.clock), interval=60
    )


def test_a_spinner_tells_for_whom_it_takes_so_long() -> None:
    from bob.console import _console

    names = ["n1", "n2"]
    shown = _console(stderr=False)
    status = shown.status("looking at the hosts")
    with awaiting(lambda: names), shown.capture() as printed:
        shown.print(status)
        names.remove("n1")
        status.update("preparing them")
        shown.print(status)
        shown.print(shown.status("asking n2"))
    lines = printed.get().splitlines()
    assert [line.split(" ", 1)[1].strip() for line in lines] == [
        "looking at the hosts (n1, n2)",
        "preparing them (n2)",
        "asking n2",
    ]
    assert awaited() == ()
