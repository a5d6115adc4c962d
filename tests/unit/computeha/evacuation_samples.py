"""Sample facts for the tests of evacuation and unfencing."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from computeha.evacuation.facts import (
    Move,
    MoveState,
    Progress,
    Service,
    Task,
    Try,
    Vm,
    VmState,
)
from computeha.evacuation.plan import plan
from computeha.evacuation.vm_evacuation import Others
from computeha.model import Record, Stage
from tests.unit.computeha.ha_samples import lease

DOWN = Service("7", "h1", up=False, beat="1", forced_down=True, enabled=False, reason="bob: x")
SERVES = Service("7", "h1", up=True, beat="2", forced_down=False, enabled=True)
HOSTS = {name: lease(node=name, compute="c1", vms=()) for name in ("h2", "h3")}
NOBODY = Others(frozenset(), HOSTS)
BEGUN = Progress("h1", 5)
FAILED, OVER = MoveState.FAILED, MoveState.OVER


def vm(name="a", state=VmState.ACTIVE, **changed: Any) -> Vm:
    return Vm(name, name, state, **changed)


def move(number=9, name="a", live=False, target="h2", state=MoveState.UNDER_WAY) -> Move:
    return Move(number, name, live, target, state)


def made(found):
    """What is written down when all calls were made."""
    tries = {call.subject: call.tried for call in found.calls if call.tried}
    return replace(found.progress, tries={**found.progress.tries, **tries})


def tried(count=1, after=0, name="a", **known):
    return Progress("h1", 5, tries={name: Try(count, after, **known)})


def task(stage=Stage.UNFENCING, *, is_open=True, runs=()):
    leases = HOSTS | {"h1": lease(vms=runs)}
    return Task(Record("h1", stage, 5), False, is_open, frozenset(), leases)


def take(progress, facts, *, is_open, runs=()):
    return plan(task(is_open=is_open, runs=runs), progress, facts, {})
