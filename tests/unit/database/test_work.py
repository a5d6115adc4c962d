"""How work on several nodes is followed, and what is left when one of them fails."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from bob.clients.nomad import Allocation
from bob.database.work import Part, Work
from bob.errors import LockLost, Temporary
from bob.waiting import Clock, Deadline
from tests.fakes.sim_clock import SimClock

PARTS = (Part("n2", "send", {}), Part("n3", "keep", {}))


def part(does: str, node: str, status: str) -> Allocation:
    return Allocation(f"{does}-{status}", f"{does}-{node}", node, status, None, 0, node_name=node)


class Nomad:
    """Each look sees the next state; the last one holds."""

    def __init__(self, *looks: tuple[Allocation, ...]) -> None:
        self._looks = list(looks)
        self.job: Any = None
        self.kept: dict[str, Any] = {}
        self.jobs = SimpleNamespace(
            get=lambda name: self.job, parse=lambda text, variables: {"Stop": False},
            register=self._register, deregister=self._forget,
        )  # fmt: skip
        self.state = SimpleNamespace(allocations=lambda name: self._look())
        self.variables = SimpleNamespace(
            put=self.kept.__setitem__, delete=lambda path: self.kept.pop(path, None)
        )
        self.rollouts = SimpleNamespace(log=self._log)

    def _look(self) -> tuple[Allocation, ...]:
        return self._looks.pop(0) if len(self._looks) > 1 else self._looks[0]

    def _register(self, job: Any) -> None:
        self.job = job

    def _forget(self, name: str, *, purge: bool) -> None:
        self.job = None

    def _log(self, allocation: str, task: str, stream: str, last: int) -> str:
        return '{"tables": 3}\n' if stream == "stdout" else f"begins\n{allocation}\n"


def carry_out(nomad: Nomad, said: list[str] | None = None) -> dict[str, dict[str, Any]]:
    time = SimClock()
    clock = Clock(now=time.now, sleep=time.advance)
    work = Work(nomad, "work", "image")  # type: ignore[arg-type]
    say = (said if said is not None else []).append
    return work.carry_out(PARTS, Deadline(3600, clock), say)


def test_it_ends_when_both_are_done() -> None:
    nomad = Nomad(
        (), (part("send", "n2", "running"), part("keep", "n3", "pending")),
        (part("send", "n2", "complete"), part("keep", "n3", "running")),
        (part("send", "n2", "complete"), part("keep", "n3", "complete")),
    )  # fmt: skip
    said: list[str] = []
    done = carry_out(nomad, said)
    assert done["keep"] == {"tables": 3, "node": "n3"}
    assert said == ["n2: send-running", "n3: keep-running"]
    assert (nomad.job, nomad.kept) == (None, {})


@pytest.mark.parametrize(
    ("status", "told"), [("failed", "n3: keep-failed"), ("lost", "n3 was lost")]
)
def test_nothing_is_left_when_one_fails(status: str, told: str) -> None:
    nomad = Nomad((part("send", "n2", "running"), part("keep", "n3", status)))
    with pytest.raises(Temporary, match=told):
        carry_out(nomad)
    assert (nomad.job, nomad.kept) == (None, {})


def test_a_node_that_never_begins_is_named() -> None:
    with pytest.raises(Temporary, match="n2, n3 did not start"):
        carry_out(Nomad(()))


def test_another_leader_goes_on_with_it() -> None:
    def lose(_: str) -> None:
        raise LockLost("n1 leads")

    nomad = Nomad((part("send", "n2", "running"), part("keep", "n3", "running")))
    time = SimClock()
    clock = Clock(now=time.now, sleep=time.advance)
    work = Work(nomad, "work", "image")  # type: ignore[arg-type]
    with pytest.raises(LockLost):
        work.carry_out(PARTS, Deadline(9, clock), lose)
    assert nomad.job and nomad.kept
