"""The main loop of a long-running sidecar, with its signals and its health endpoint."""

from __future__ import annotations

import signal
import sys
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import NoReturn

from sidecars.runtime import log
from sidecars.runtime.health import answer_checks
from sidecars.runtime.settings import InvalidSettings


class Daemon(ABC):
    """The base class of sidecars. Repeats a subclass's `cycle` until the task is stopped."""

    interval = 1.0
    """Seconds between cycles, unless `pause` is overridden."""
    stall_seconds = 60.0
    """A loop that has finished no cycle for this long is `stalled`."""
    interruptible = False
    """Whether a signal aborts the current cycle instead of letting it finish."""

    def __init__(self, health_address: str = "") -> None:
        self.health_address = health_address
        self._progress = time.monotonic()

    def start(self) -> None:  # noqa: B027 - optional
        """Set up before the first cycle."""

    @abstractmethod
    def cycle(self) -> None:
        """Sense, decide and act once. An exception stops the daemon, and Nomad restarts it."""

    def pause(self, stop: threading.Event, began: float) -> None:
        """Wait for the next cycle; the last one `began` at this monotonic time."""
        stop.wait(self.interval)

    def shutdown(self) -> None:  # noqa: B027 - optional
        """Clean up after the last cycle, even after an exception."""

    def health(self, path: str) -> tuple[int, str]:
        """Return the HTTP status and reason for a health check. Called on another thread."""
        return (503, "the sidecar is stuck") if self.stalled else (200, "ok")

    @property
    def stalled(self) -> bool:
        """Whether the loop is stuck, so that what it last saw can no longer be trusted."""
        return time.monotonic() - self._progress > self.stall_seconds

    def run(self, stop: threading.Event) -> None:
        """Cycle until `stop` is set."""
        try:
            self.start()
            while not stop.is_set():
                began = time.monotonic()
                self.cycle()
                self._progress = time.monotonic()
                self.pause(stop, began)
        finally:
            self.shutdown()


def serve(create: Callable[[], Daemon], log_prefix: str = "") -> NoReturn:
    """Run a daemon as this process, until SIGTERM or SIGINT."""
    log.start(log_prefix)
    try:
        daemon = create()
    except InvalidSettings as error:
        sys.exit(f"invalid settings: {error}")
    stop = threading.Event()

    def on_signal(*_: object) -> None:
        stopping = stop.is_set()  # a second signal must not abort the shutdown
        stop.set()
        if daemon.interruptible and not stopping:
            sys.exit()

    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, on_signal)
    if daemon.health_address:
        answer_checks(daemon.health_address, daemon.health)
    daemon.run(stop)
    sys.exit()
