"""An OSD that flaps is restarted with growing pauses; one that keeps crashing stays down."""

from __future__ import annotations

import signal
from itertools import pairwise

from bob.storage.restarts import LONGEST_PAUSE, STABLE_SECONDS, Backoff, UnitState, decide


def restarts_of(unit, seconds=7200):
    backoff, times = Backoff(), []
    for now in range(0, seconds, 10):
        due, backoff = decide(unit, backoff, now)
        times += [now] * due
    return times, backoff


def test_pauses_grow_to_a_limit_and_are_forgotten_when_it_stays_up():
    times, backoff = restarts_of(UnitState("inactive"))
    pauses = [later - earlier for earlier, later in pairwise(times)]
    assert times[0] == 10
    assert pauses == sorted(pauses)
    assert LONGEST_PAUSE <= pauses[-1] <= LONGEST_PAUSE + 10
    for now in (7200, 7200 + STABLE_SECONDS):
        _, backoff = decide(UnitState("active"), backoff, now)
    assert backoff.restarts == 0


def test_only_crashes_are_given_up():
    assert not restarts_of(UnitState("failed", signal.SIGABRT))[0]
    assert restarts_of(UnitState("failed", signal.SIGKILL))[0], "out of memory"
    assert restarts_of(UnitState("failed"))[0], "no monitor answered"
    assert not restarts_of(UnitState("activating"))[0]
