"""The alerting state stored in Consul. Times are Unix timestamps."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from bob.daemon.codec import added, added_mapping

CRITICAL, WARNING, NO_DATA, RESOLVED, INFO = "critical", "warning", "no data", "resolved", "info"
TITLE_LENGTH, BODY_LENGTH = 200, 6000


def one_line(text: str, length: int = TITLE_LENGTH) -> str:
    """Truncate and sanitise text for use in a mail header or on a terminal."""
    return "".join(each if each.isprintable() else " " for each in text[:length])


@dataclass(frozen=True)
class Cause:
    """A current problem. Its alert fires after `delay` seconds; `id` is like "n2/host"."""

    id: str
    level: str
    title: str
    details: tuple[str, ...] = ()
    delay: float = 0.0
    host: str = ""
    """The cause is ignored while this host is down or in maintenance."""
    members: Mapping[str, str] = field(default_factory=dict)
    """Labels of the affected items, by a stable key. A new member triggers a notification."""


@dataclass(frozen=True)
class Alert:
    """The state of a cause across cycles.

    - `sent`: the level of the last message, or "" while the alert is pending.
    - `cleared`: when the cause disappeared, or 0.
    - `flapping`: the cause returned soon after it was resolved.
    - `members`: the members already reported; see `members.retained`.
    - `grown`: when unreported members first appeared.
    - `updated`: when new members were last reported.
    - `eased`: when the level dropped below critical.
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
        """Whether the alert has been sent and is not yet resolved."""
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
    """A VM of a failed host. Once it has recovered, `host` says where and `back` when."""

    name: str = ""
    host: str = ""
    back: float = 0.0


@dataclass(frozen=True)
class Incident:
    """A host failure. `vms` is keyed by VM id suffix; `actions` lists what the robot did."""

    since: float
    proof: str = ""
    live: bool = False
    """Whether the host's VMs are live-migrated rather than restarted."""
    vms: Mapping[str, Vm] = field(default_factory=dict)
    actions: tuple[str, ...] = ()


@dataclass(frozen=True)
class State:
    """The alerting state carried from one cycle to the next.

    - `sequence`: the number of the last message.
    - `away`: when each host returned, or 0 while it is down or in maintenance.
    - `operations`: the finished operations already seen.
    - `events`: when each recent event was sent.
    - `rules`: the state of each rule.
    - `reported`: when the last weekly report was sent.
    - `departed`: when a host last left.
    - `explained`: the ids of the findings that began with that departure.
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
