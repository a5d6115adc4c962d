"""Short programs with a deadline. One that does not end is left alone, never waited for.

A program that hangs in the kernel (a mount whose server is gone) cannot even be killed: it is
remembered, and not started a second time while it is there.
"""

from __future__ import annotations

import threading
from collections.abc import Mapping, Sequence
from subprocess import Popen

from bob.errors import Temporary
from bob.machine.programs import Ended, end, start
from bob.waiting import Deadline

GRACE_SECONDS = 0.2  # for what a program has written by the end of the deadline


class Hangs(Temporary):
    """The program has not ended."""


class Children:
    """Runs programs; may be used by several threads."""

    def __init__(self) -> None:
        self._stuck: dict[str, Popen[str]] = {}
        self._guard = threading.Lock()

    def run(self, key: str, argv: Sequence[str], seconds: float) -> Ended:
        """One program. Raises `Hangs`, or `Permanent` when there is no such program."""
        ended = self.run_all({key: argv}, seconds)[key]
        if ended is None:
            raise Hangs(f"{key} hangs")
        return ended

    def run_all(
        self, programs: Mapping[str, Sequence[str]], seconds: float
    ) -> Mapping[str, Ended | None]:
        """Programs side by side, by a key that names what is asked.

        None for one that has not ended after `seconds`, and at once for a key whose last program
        still hangs. Raises `Permanent` when there is no such program.
        """
        deadline = Deadline(seconds)
        started = {key: self._start(key, argv) for key, argv in programs.items()}
        return {
            key: self._end(key, process, deadline) if process else None
            for key, process in started.items()
        }

    def _start(self, key: str, argv: Sequence[str]) -> Popen[str] | None:
        with self._guard:
            held = self._stuck.get(key)
            if held is not None and held.poll() is None:
                return None
            self._stuck.pop(key, None)
        return start(argv)

    def _end(self, key: str, process: Popen[str], deadline: Deadline) -> Ended | None:
        ended = end(process, max(deadline.left(), GRACE_SECONDS))
        if ended is None:
            with self._guard:
                self._stuck[key] = process
        return ended
