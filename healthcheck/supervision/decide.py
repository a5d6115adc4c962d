"""Decides when a daemon is reported, restarted, or counts as a fault of its host. Pure.

A daemon is *frozen* while it uses no CPU time at all, and *unresponsive* while it runs but answers
no ping. Saturated CPUs explain the latter. They also delay the verdict on a daemon without a ping,
which may be waiting for a slow API.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass, replace

from healthcheck.findings import Finding, Level

FROZEN_SECONDS = 15.0  # with an unanswered ping
ASLEEP_SECONDS = 40.0  # without a ping: longer than any of the daemons' timers
SATURATED_FACTOR = 5  # of ASLEEP_SECONDS
REPORT_SECONDS = 30.0
UNRESPONSIVE_SECONDS = 120.0
FAULT_SECONDS = 120.0  # total time in trouble, by when a restart has not helped
RECOVERED_SECONDS = 60.0
PAUSE_SECONDS = 30.0  # backoff after a restart; doubles with each restart in the window
WINDOW_SECONDS, NOTE_SECONDS = 3600.0, 600.0
OFTEN = 3  # restarts in the window


@dataclass(frozen=True, slots=True)
class Policy:
    """How a daemon is supervised.

    - `for_vms`: VMs depend on the daemon, so the host is drained if it keeps failing.
    - `event_loop`: the main thread does all the work.
    - `restart_failed`: restart the unit after systemd has given up. Not set for Bob's own units,
      because operations stop them.
    - `must_run`: even a manual stop is a fault.
    - `task`: a Nomad task named "job/task" rather than a systemd unit.
    """

    for_vms: bool = False
    event_loop: bool = False
    restart_failed: bool = False
    must_run: bool = False
    task: bool = False


@dataclass(frozen=True, slots=True)
class Look:
    """The result of probing a unit once.

    `cpu` and `switches` are monotonic counters. `answered` is None without a ping.
    """

    unit: str
    policy: Policy
    state: str
    pid: int = 0
    cpu: int = 0
    switches: int = 0
    answered: bool | None = None


@dataclass(frozen=True, slots=True)
class Track:
    """A daemon's history: how many seconds each condition has lasted.

    `trouble` accumulates across restarts, until the daemon has been healthy (`well`) for a while.
    `restarts` holds the times at which the supervisor restarted it.
    """

    last: Look
    frozen: float = 0.0
    unresponsive: float = 0.0
    down: float = 0.0
    trouble: float = 0.0
    well: float = 0.0
    restarts: tuple[float, ...] = ()

    @property
    def is_fault(self) -> bool:
        """Whether VMs should leave this host."""
        return self.last.policy.for_vms and self.trouble >= FAULT_SECONDS

    @property
    def is_frozen(self) -> bool:
        """Whether the daemon has used no CPU time for too long."""
        return self.frozen >= (FROZEN_SECONDS if self.last.answered is False else ASLEEP_SECONDS)

    @property
    def is_suspect(self) -> bool:
        """Whether to probe again soon."""
        return bool(self.frozen or self.unresponsive or self.last.answered is False)


class Act(enum.Enum):
    """An action on a unit. After a kill, systemd restarts the unit automatically."""

    KILL = enum.auto()
    START = enum.auto()


def advance(before: Track | None, look: Look, passed: float, *, saturated: bool) -> Track:
    """Update the track with a probe taken `passed` seconds after the previous one."""
    if before is None:
        return Track(look)
    last, policy = before.last, look.policy
    same = look.pid != 0 and look.pid == last.pid
    idle = same and look.cpu == last.cpu and not look.answered
    blocked = policy.event_loop and look.switches == last.switches
    silent = same and (look.answered is False or blocked)
    stopped = look.state == "inactive" or (look.state == "failed" and not policy.restart_failed)
    down = not look.pid and (policy.must_run or not stopped)
    asleep = passed / SATURATED_FACTOR if saturated and look.answered is None else passed
    found = replace(
        before,
        last=look,
        frozen=before.frozen + asleep if idle else 0.0,
        unresponsive=before.unresponsive + (0.0 if saturated else passed) if silent else 0.0,
        down=before.down + passed if down else 0.0,
    )
    crashed = look.pid != 0 and last.pid != 0 and not same
    if down or crashed or found.is_frozen or found.unresponsive >= REPORT_SECONDS:
        return replace(found, trouble=before.trouble + passed, well=0.0)
    well = before.well + (0.0 if found.is_suspect else passed)
    return replace(found, trouble=before.trouble if well < RECOVERED_SECONDS else 0.0, well=well)


def decide(track: Track, now: float) -> tuple[Track, Act | None]:
    """Return the updated track and the action to take, if any."""
    recent = _recent(track, now)
    if recent and now - recent[-1] < PAUSE_SECONDS * 2 ** (len(recent) - 1):
        return track, None
    if track.is_frozen or track.unresponsive >= UNRESPONSIVE_SECONDS:
        return replace(track, restarts=(*recent, now)), Act.KILL
    if track.last.state == "failed" and track.last.policy.restart_failed:
        return replace(track, restarts=(*recent, now)), Act.START
    return track, None


def judge(track: Track, now: float) -> Finding | None:
    """Return the finding about a daemon, if there is one."""
    unit, policy, recent = track.last.unit, track.last.policy, _recent(track, now)
    job = unit.partition("/")[0]
    journal = f"bob service logs {job}" if policy.task else f"journalctl -u {unit} -n 50"
    if track.is_frozen or track.unresponsive >= REPORT_SECONDS:
        cure = f"Bob restarts it. If that does not help: {journal}; dmesg"
        return Finding(Level.CRITICAL, unit, "is not responding", cure)
    if track.down >= REPORT_SECONDS and (policy.restart_failed or policy.for_vms):
        return Finding(Level.CRITICAL, unit, "is not running", f"{journal}; systemctl start {unit}")
    if track.is_fault:
        return Finding(Level.CRITICAL, unit, "keeps failing", journal)
    if recent and now - recent[-1] < NOTE_SECONDS:
        if len(recent) >= OFTEN:
            return Finding(Level.WARNING, unit, "was restarted repeatedly within an hour", journal)
        return Finding(Level.NOTE, unit, "was restarted, because it had hung or failed", journal)
    return None


def _recent(track: Track, now: float) -> tuple[float, ...]:
    return tuple(at for at in track.restarts if now - at < WINDOW_SECONDS)
