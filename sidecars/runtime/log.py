"""The task log: plain lines on standard error."""

from __future__ import annotations

import logging

LOG = logging.getLogger("sidecar")


def start(prefix: str = "") -> None:
    """Log to standard error. `prefix` sets our lines apart from those of a supervised server."""
    handler = logging.StreamHandler()
    handler.setFormatter(logging.Formatter(f"{prefix}%(message)s"))
    LOG.handlers, LOG.propagate = [handler], False
    LOG.setLevel(logging.INFO)


class StateLog:
    """Logs a state that a loop reports in every cycle, but only when it changes."""

    def __init__(self) -> None:
        self._last = ""

    def __call__(self, state: str) -> None:
        if state != self._last:
            self._last = state
            LOG.info("%s", " ".join(state.split()))
