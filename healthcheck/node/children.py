"""Runs short-lived programs with a deadline, and never waits for one that hangs.

A process stuck in the kernel, for example on a mount whose server is gone, cannot even be killed.
Such a process is tracked, and its program is not started again until it exits.
"""

from __future__ import annotations

import threading
from collections.abc import Mapping, Sequence
from subprocess import Popen

from bob.errors import Temporary
from bob.machine.programs import Ended, end, start
from bob.waiting import Deadline

GRACE_SECONDS = 0.2  # time to collect output that was written before the deadline


class Hangs(Temporary):
    """The program did not exit in time."""


class Children:
    """Runs child processes and tracks hung ones. Thread-safe."""

    def __init__(self) -> None:
        self._stuck: dict[str, Popen[str]] = {}
        self._guard = threading.Lock()

    def run(self, key: str, argv: Sequence[str], seconds: float) -> Ended:
        """Run one program. Raises `Hangs` on timeout, or `Permanent` if it does not exist."""
        ended = self.run_all({key: argv}, seconds)[key]
        if ended is None:
            raise Hangs(f"{key} hangs")
        return ended

    def run_all(
        self, programs: Mapping[str, Sequence[str]], seconds: float
    ) -> Mapping[str, Ended | None]:
        """Run programs concurrently and return their results by key.

        A result is None if the program has not exited after `seconds`, or immediately if the
        previous program for that key still hangs. Raises `Permanent` if a program does not exist.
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
