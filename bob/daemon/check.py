"""Publish a daemon's status as a Consul service on this node, with a single TTL check.

The Consul agent delays syncing new check output for minutes (`check_update_interval`) unless
another field of the check changes too. The check is therefore re-registered with a timestamp in its
notes. New output is visible within a second, while other checks stay rate-limited.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime

from bob import logs
from bob.clients.consul import Consul
from bob.daemon.parts import Beat
from bob.errors import BobError

PASSING, WARNING, CRITICAL = "passing", "warning", "critical"
STOPPED = "stopped"
LOOK_SECONDS = 1.0
BETWEEN_SECONDS = 2.0  # minimum time between updates; each costs the servers a write
REFRESH_SECONDS = 10.0
TTL_SECONDS = 30  # the check of a hung daemon turns critical after this
STOP_SECONDS = 2.0
PATIENCE = 60.0


@dataclass(frozen=True)
class Said:
    """A check status and its output text."""

    status: str
    sentence: str


@dataclass(frozen=True)
class Published:
    """The status last sent to Consul, and when it was sent (monotonic seconds)."""

    said: Said
    moment: float


@dataclass(frozen=True)
class Announce:
    """An update that is synced to the servers immediately."""

    said: Said


@dataclass(frozen=True)
class Refresh:
    """A TTL refresh with an unchanged status, which reaches only the local agent."""

    said: Said


def decide(published: Published | None, said: Said, now: float) -> Announce | Refresh | None:
    """Return the update to send to Consul now, if any."""
    if published is None:
        return Announce(said)
    age = now - published.moment
    if said != published.said:
        return Announce(said) if age >= BETWEEN_SECONDS else None
    return Refresh(said) if age >= REFRESH_SECONDS else None


class CheckReporter:
    """A reporter that keeps a service's Consul check in sync with the result of `said()`.

    `consul` needs write access to `service`. `details` are the service's `port` and `tags`.
    """

    def __init__(
        self,
        consul: Consul,
        service: str,
        said: Callable[[], Said],
        monotonic: Callable[[], float],
        **details: object,
    ) -> None:
        self._details = details
        self._consul = consul
        self._service = service
        self._said = said
        self._now = monotonic
        self._published: Published | None = None
        self._fault = logs.Fault("check")

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Report the status until `stop` is set, then mark the check as stopped."""
        while not stop.is_set():
            beat(PATIENCE)
            self.step()
            stop.wait(LOOK_SECONDS)
        self.close()

    def step(self) -> None:
        """Send any update that is due. A failure is logged and retried on the next call."""
        if action := decide(self._published, self._said(), self._now()):
            self._act(action)

    def close(self) -> None:
        """Set the check to critical, with the output `stopped`."""
        self._act(Announce(Said(CRITICAL, STOPPED)))

    def _act(self, action: Announce | Refresh) -> None:
        agent, said = self._consul.agent, action.said
        try:
            if self._published is None:  # an old registration may have another token
                agent.register_service(
                    self._service, TTL_SECONDS, _note(), said.status, **self._details
                )
            agent.update_check(self._service, said.status, said.sentence)
            if isinstance(action, Announce):
                agent.register_service(
                    self._service, TTL_SECONDS, _note(), said.status, **self._details
                )
            self._published = Published(said, self._now())
            self._fault.passed()
        except BobError as error:
            self._fault.failed(error)
            self._published = None


def _note() -> str:
    return f"said at {datetime.now(UTC).isoformat(sep=' ', timespec='milliseconds')}"
