"""Actors that run real, blocking code in simulated time.

An actor is a generator that yields for how many seconds it rests. Only one that has to wait in the
middle of real code (`sleep`) keeps a stack of its own, since switching stacks is slow: a schedule
has thousands of turns, and there are up to a million schedules.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

from greenlet import GreenletExit, getcurrent, greenlet


class Killed(BaseException):
    """The process of this actor is over."""


class Process:
    """What is frozen and killed as one: all actors of a daemon."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.alive = True
        self.frozen_until = 0.0


class Turns:
    """The clock and who is due when. `later` calls a function at a moment; it must not sleep."""

    def __init__(self) -> None:
        self.now = 0.0
        self._due: list[tuple[float, Process | None, Any]] = []  # the next one first
        self._until = 0.0
        self._hub = getcurrent()
        self._idle: list[greenlet] = []  # stacks that can give turns
        self._process: Process | None = None

    def later(self, delay: float, action: Callable[[], object]) -> None:
        self._push(self.now + delay, None, action)

    def spawn(self, process: Process, work: Iterator[float], delay: float = 0.0) -> None:
        self._push(self.now + delay, process, work)

    def sleep(self, seconds: float) -> None:
        """Let others go on. Raises `Killed` when our process ended meanwhile."""
        process = self._process
        assert process is not None, "only an actor sleeps"
        self._push(self.now + seconds, process, getcurrent())
        self._go_on()
        if not process.alive:
            raise Killed

    def run(self, until: float) -> None:
        """Give turns up to a moment."""
        self._until = until
        self._go_on()
        self.now = max(self.now, until)

    def close(self) -> None:
        """End every actor."""
        asleep = [what for *_, what in self._due if isinstance(what, greenlet)]
        self._due.clear()
        for stack in (*asleep, *self._idle):
            stack.throw(GreenletExit)

    def _go_on(self) -> None:
        """Have another stack give the turns until ours is due."""
        stack = self._idle.pop() if self._idle else greenlet(self._give, self._hub)
        stack.switch()

    def _give(self) -> None:
        due, own = self._due, getcurrent()
        while True:
            while due and due[0][0] <= self._until:
                moment, process, what = due.pop(0)
                if moment > self.now:
                    self.now = moment
                self._process = process
                if process is None:
                    what()
                elif process.alive and process.frozen_until > self.now:
                    self._push(process.frozen_until, process, what)
                elif isinstance(what, greenlet):
                    self._idle.append(own)
                    what.switch()
                elif process.alive:
                    with suppress(Killed):
                        rest = next(what)
                        self._push(self.now + rest, process, what)
            self._idle.append(own)
            self._hub.switch()

    def _push(self, moment: float, process: Process | None, what: Any) -> None:
        due = self._due
        place = len(due)
        while place and due[place - 1][0] > moment:
            place -= 1
        due.insert(place, (moment, process, what))
