"""What a compute node does by itself, and for how long its watchdog is fed."""

from __future__ import annotations

from dataclasses import replace

import pytest

from computeha.model import Command, Isolation, Order, Phase, Times
from computeha.node.decide import Found, State, decide

TIMES = Times()  # lease 8, kill 5
OPEN = State(Phase.OPEN, number=4, renewed=100.0)
FENCED = State(Phase.FENCED, number=4, renewed=100.0, since=90.0)


def order(number=5, wish=Command.FENCE, boot_id="b1"):
    return Order("h1", boot_id, number, 1, wish, "reason")


def step(state, now=101.0, orders=(), dead=False, isolation=Isolation.FENCE, times=TIMES):
    return decide(state, Found("b1", tuple(orders), dead), now, times, isolation)


@pytest.mark.parametrize(
    ("state", "orders", "dead", "phase", "number"),
    [
        (OPEN, (), False, Phase.OPEN, 4),
        (OPEN, [order()], False, Phase.FENCING, 5),
        (OPEN, [order(number=4)], False, Phase.OPEN, 4),  # obeyed already
        (OPEN, [order(number=3)], False, Phase.OPEN, 4),  # a former leader's
        (OPEN, [order(boot_id="b0")], False, Phase.OPEN, 4),  # for a boot before
        (OPEN, [order(), order(6, Command.OPEN)], False, Phase.OPEN, 6),  # the newest counts
        (FENCED, (), True, Phase.FENCED, 4),
        (FENCED, (), False, Phase.FENCING, 4),  # somebody has started a VM
        (FENCED, [order()], True, Phase.FENCED, 5),
        (FENCED, [order(5, Command.OPEN)], True, Phase.OPEN, 5),
        (replace(OPEN, phase=Phase.FENCING, since=100.0), (), False, Phase.FENCING, 4),
        (replace(OPEN, phase=Phase.FENCING, since=100.0), (), True, Phase.FENCED, 4),
        (replace(OPEN, phase=Phase.FENCING, since=100.0), [order(6, Command.OPEN)], False,
         Phase.FENCING, 4),  # what was begun is finished; the order waits
    ],
)  # fmt: skip
def test_the_next_phase(state, orders, dead, phase, number):
    found = step(state, orders=orders, dead=dead).state
    assert (found.phase, found.number) == (phase, number)


@pytest.mark.parametrize(
    ("now", "isolation", "phase"),
    [
        (107.9, Isolation.FENCE, Phase.OPEN),
        (108.0, Isolation.FENCE, Phase.FENCING),
        (500.0, Isolation.KEEP, Phase.OPEN),
    ],
)
def test_the_lease_is_over(now, isolation, phase):
    assert step(OPEN, now, isolation=isolation).state.phase is phase


@pytest.mark.parametrize(
    ("agent_down", "now", "times", "phase"),
    [
        (102.0, 112.9, TIMES, Phase.OPEN),
        (102.0, 113.0, TIMES, Phase.FENCING),
        (112.9, 113.0, TIMES, Phase.FENCING),  # however long the agent stays down
        (99.0, 108.0, TIMES, Phase.FENCING),  # before the last renewal
        (102.0, 109.0, Times(kill=1.0), Phase.FENCING),  # while the watchdog is still fed
        (102.0, 111.0, Times(watchdog=6.0), Phase.FENCING),  # in time to finish before the reset
    ],
)
def test_a_restarting_agent_delays_the_kill_but_not_the_watchdog(agent_down, now, times, phase):
    decision = decide(OPEN, Found("b1", agent_down=agent_down), now, times, Isolation.FENCE)
    assert decision.state.phase is phase
    assert decision.feed_until <= OPEN.renewed + times.lease + times.kill


def test_the_stricter_times_count_while_they_change():
    was_longer = replace(OPEN, times=Times(lease=20.0))
    assert step(was_longer, 108.0).state.phase is Phase.FENCING
    assert step(OPEN, 108.0, times=Times(lease=20.0)).state.phase is Phase.FENCING


@pytest.mark.parametrize(
    ("state", "now", "dead", "isolation", "until"),
    [
        (OPEN, 101.0, False, Isolation.FENCE, 104.0),  # three seconds of progress
        (OPEN, 107.0, False, Isolation.FENCE, 110.0),
        (replace(OPEN, phase=Phase.FENCING, since=108.0), 112.0, False, Isolation.FENCE, 113.0),
        (replace(OPEN, phase=Phase.FENCING, since=120.0), 121.0, False, Isolation.FENCE, 113.0),
        (replace(OPEN, phase=Phase.FENCING, since=120.0), 124.0, False, Isolation.KEEP, 125.0),
        (FENCED, 500.0, True, Isolation.FENCE, 503.0),  # nothing is left that could do harm
        (FENCED, 500.0, False, Isolation.FENCE, 113.0),
    ],
)
def test_how_long_the_watchdog_is_fed(state, now, dead, isolation, until):
    assert step(state, now, dead=dead, isolation=isolation).feed_until == until


def test_every_kill_is_another_life():
    killing = replace(OPEN, phase=Phase.FENCING, since=100.0)
    assert step(killing, dead=True).state.kills == 1


def test_a_host_starts_anew_when_its_order_wants_it_and_no_vm_is_left():
    wanted = replace(order(4), restart=True)
    assert step(FENCED, orders=[wanted], dead=True).restart
    assert not step(FENCED, orders=[wanted], dead=False).restart
    assert not step(FENCED, orders=[order(4)], dead=True).restart
    assert not step(FENCED, orders=[replace(wanted, boot_id="b0")], dead=True).restart
    assert not step(OPEN, orders=[wanted]).restart
