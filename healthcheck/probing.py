"""Runs each probe in its own thread, so that a hung probe blocks no other.

A probe must use a child process for anything that can block in the kernel indefinitely, such as a
mount whose server is gone. A process cannot exit while one of its threads is stuck there.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from bob import logs
from bob.errors import BobError

SOON_SECONDS = 10.0


@dataclass(frozen=True)
class Probe:
    """A check that calls `sense` every `interval` seconds and counts as hung after `deadline`."""

    name: str
    sense: Callable[[], Any]
    interval: float
    deadline: float


@dataclass(frozen=True, slots=True)
class Outcome:
    """A probe's latest result.

    `value` is the last successful result, or None before the first. `error` says why the last
    attempt failed. `hung` is the current attempt's age in seconds, once it is past its deadline.
    """

    value: Any = None
    error: str = ""
    hung: float = 0.0

    @property
    def known(self) -> bool:
        """Whether the probe has succeeded, failed or timed out at least once."""
        return self.value is not None or bool(self.error) or self.hung > 0


@dataclass
class _State:
    outcome: Outcome = field(default_factory=Outcome)
    thread: threading.Thread | None = None
    began: float = float("-inf")
    """The start of the current interval. Unlike `started`, it is reset by `soon`."""
    started: float = 0.0


class Prober:
    """Runs `probes` periodically. Call `step` and `outcomes` from the same thread."""

    def __init__(self, probes: Sequence[Probe], now: Callable[[], float]) -> None:
        self._probes = tuple(probes)
        self._now = now
        self._states = {probe.name: _State() for probe in self._probes}
        self._faults = {probe.name: logs.Fault(f"probe {probe.name}") for probe in self._probes}

    def step(self) -> None:
        """Start the probes that are due, except those still running."""
        now = self._now()
        for probe in self._probes:
            state = self._states[probe.name]
            if state.thread is not None and state.thread.is_alive():
                continue
            # Retry sooner after a failure, which may have been transient.
            soon = max(probe.interval / 20, SOON_SECONDS) if state.outcome.error else probe.interval
            if now - state.began < min(soon, probe.interval):
                continue
            state.began = state.started = now
            state.thread = threading.Thread(
                target=self._attempt, args=(probe, state), name=probe.name, daemon=True
            )
            state.thread.start()

    def soon(self, name: str) -> None:
        """Make the probe due at the next step."""
        self._states[name].began = float("-inf")

    def outcomes(self) -> Mapping[str, Outcome]:
        """Return the latest outcome of each probe, by name."""
        now, found = self._now(), {}
        for probe in self._probes:
            state = self._states[probe.name]
            busy = state.thread is not None and state.thread.is_alive()
            took = now - state.started
            late = busy and took > probe.deadline
            found[probe.name] = replace(state.outcome, hung=took if late else 0.0)
        return found

    def _attempt(self, probe: Probe, state: _State) -> None:
        try:
            state.outcome = Outcome(probe.sense())
        except (BobError, OSError, ValueError) as error:
            state.outcome = replace(state.outcome, error=str(error) or type(error).__name__)
            self._faults[probe.name].failed(error)
        except Exception as error:
            state.outcome = replace(state.outcome, error=f"bug: {type(error).__name__}: {error}")
            logs.get().exception("probe crashed", probe=probe.name)
        else:
            self._faults[probe.name].passed()


def missing(outcomes: Mapping[str, Outcome]) -> Mapping[str, str]:
    """Map the name of each hung or failing probe to the reason."""
    told = {}
    for name, outcome in outcomes.items():
        if outcome.hung:
            told[name] = "hangs"
        elif outcome.error:
            told[name] = outcome.error
    return told
