"""What alerting keeps in Consul. Times are Unix times."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from bob.daemon.codec import added, added_mapping

CRITICAL, WARNING, NO_DATA, RESOLVED, INFO = "critical", "warning", "no data", "resolved", "info"
TITLE_LENGTH, BODY_LENGTH = 200, 6000


def one_line(text: str, length: int = TITLE_LENGTH) -> str:
    """Text that is safe in a mail header and on a terminal."""
    return "".join(each if each.isprintable() else " " for each in text[:length])


@dataclass(frozen=True)
class Cause:
    """Something that is wrong now. It fires after `delay` seconds, and `id` is like "n2/host"."""

    id: str
    level: str
    title: str
    details: tuple[str, ...] = ()
    delay: float = 0.0
    host: str = ""
    """The cause is ignored while this host is down or in maintenance."""
    members: Mapping[str, str] = field(default_factory=dict)
    """What it affects, as labels by a stable key. A new member is reported."""


@dataclass(frozen=True)
class Alert:
    """A cause over time.

    `sent` is the level of its last message: "" while it is pending. `cleared` is since when the
    cause has been absent, or 0. `flapping`: it returned soon after it was resolved.

    `members` were reported, see `members.retained`. `grown` is since when it has had others, and
    `updated` when some were last reported. `eased` is since when it has been less than critical.
    """

    level: str
    title: str
    since: float
    sent: str = ""
    cleared: float = 0.0
    flapping: bool = False
    members: Mapping[str, float] = added_mapping()
    grown: float = added(0.0)
    updated: float = added(0.0)
    eased: float = added(0.0)

    @property
    def firing(self) -> bool:
        """It was reported, and has not been resolved."""
        return self.sent not in ("", RESOLVED)


@dataclass(frozen=True)
class Message:
    """A notification. `alert` is the id of its cause."""

    alert: str
    level: str
    title: str
    body: str
    at: float


@dataclass(frozen=True)
class Vm:
    """A VM of a failed host. It has run on `host` since `back`, if that is set."""

    name: str = ""
    host: str = ""
    back: float = 0.0


@dataclass(frozen=True)
class Incident:
    """A failed host. `vms` are by the end of their ids, and `actions` what the robot did."""

    since: float
    proof: str = ""
    live: bool = False
    """Its VMs are live-migrated."""
    vms: Mapping[str, Vm] = field(default_factory=dict)
    actions: tuple[str, ...] = ()


@dataclass(frozen=True)
class State:
    """`sequence` is the number of the last message.

    `away` has the hosts that are down or in maintenance (0), or when they returned. `operations`
    are the finished ones that were seen, `events` when each recent event was sent, `rules` the
    state of each rule, and `reported` the time of the last weekly report. `departed` is when a host
    last left, and `explained` has the ids of the findings that began with that.
    """

    sequence: int = 0
    alerts: Mapping[str, Alert] = field(default_factory=dict)
    incidents: Mapping[str, Incident] = field(default_factory=dict)
    away: Mapping[str, float] = field(default_factory=dict)
    operations: tuple[str, ...] = ()
    events: Mapping[str, float] = field(default_factory=dict)
    rules: Mapping[str, str] = field(default_factory=dict)
    reported: float = 0.0
    departed: float = added(0.0)
    explained: Mapping[str, float] = added_mapping()
