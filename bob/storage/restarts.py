"""When the agent restarts an OSD that systemd has given up on. Pure.

systemd restarts a crashed OSD a few times. It does not restart one that has exited cleanly, which
an OSD does when a flapping network got it marked down six times within ten minutes.
"""

from __future__ import annotations

import signal
from dataclasses import dataclass

FIRST_PAUSE, LONGEST_PAUSE = 10.0, 600.0
STABLE_SECONDS = 1800.0
CRASHES = (signal.SIGABRT, signal.SIGSEGV, signal.SIGBUS)


@dataclass(frozen=True)
class UnitState:
    """systemd's `ActiveState`, and the signal that ended the last process (0: it exited)."""

    state: str
    signal: int = 0

    @property
    def keeps_crashing(self) -> bool:
        """Whether the OSD is crash-looping, and is left down so that Ceph recovers its data."""
        return self.state == "failed" and self.signal in CRASHES


@dataclass(frozen=True)
class Backoff:
    """An OSD's recent restart count, and since when it has been `down` or up."""

    restarts: int = 0
    down: bool = False
    since: float = 0.0


def decide(unit: UnitState, before: Backoff, now: float) -> tuple[bool, Backoff]:
    """Return whether to restart the OSD now, and the new backoff state."""
    down = unit.state in ("inactive", "failed")
    if down != before.down:
        return False, Backoff(before.restarts, down, now)
    if not down:
        return False, Backoff(since=now) if now - before.since >= STABLE_SECONDS else before
    pause = min(FIRST_PAUSE * 2 ** min(before.restarts, 10), LONGEST_PAUSE)
    if unit.keeps_crashing or now - before.since < pause:
        return False, before
    return True, Backoff(before.restarts + 1, False, now)
