"""Random faults of every kind, at once and one after another; then quiet. `check(SEED)` replays."""

from __future__ import annotations

import pytest

from tests import FULL
from tests.sim.computeha.ha_campaign import campaign
from tests.sim.computeha.ha_run import check

pytestmark = pytest.mark.computeha

SCHEDULES = 20_000 if FULL else 1_000


@pytest.mark.timeout(3600)
def test_no_vm_runs_twice_and_all_run_in_the_end() -> None:
    report = campaign(SCHEDULES)
    assert not report.broken, next(iter(report.broken.values()))
    assert report.schedules == SCHEDULES
    assert report.fences >= SCHEDULES // 4, "the schedules are too calm to show anything"


@pytest.mark.parametrize(
    ("seed", "crashes"),
    [
        pytest.param(27785, False, id="a restore forgets that a host was powered off"),
        pytest.param(35893, False, id="a restore forgets the blocklist while another host is lost"),
        pytest.param(47525, False, id="the target of an evacuation restarts unseen"),
        pytest.param(63797, True, id="a restore comes between a decision and its write"),
        pytest.param(174608, False, id="a host obeys an order that a restore has dropped"),
        pytest.param(177160, True, id="a restore comes between a decision and the power-off"),
        pytest.param(177383, False, id="a restore forgets the former address of a host"),
    ],
)
def test_schedules_that_once_failed(seed: int, crashes: bool) -> None:
    run = check(seed, crashes=crashes)  # as they were found
    assert all(len(hosts) <= 1 for hosts in run.world.copies.values())
    assert run.restored_midway or run.settled()
