"""One message when a cause has lasted, and one when it has ended. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase

from bob.alerts.model import (
    BODY_LENGTH,
    CRITICAL,
    NO_DATA,
    RESOLVED,
    WARNING,
    Alert,
    Cause,
    Message,
    one_line,
)
from bob.durations import rounded, timestamp

CLEAR_SECONDS = 60.0
FLAPPING_CLEAR_SECONDS = 1800.0
REMEMBER_SECONDS = 3600.0
# Both keep a cycle within one Consul transaction. The rest waits for the next cycle.
MESSAGES_AT_ONCE, ALERTS = 10, 400
CRITICAL_HEADROOM = 1.5  # times ALERTS, so that warnings cannot crowd out a critical alert


@dataclass(frozen=True)
class Sight:
    """What is known of the causes in one cycle.

    `hidden` says of an absent cause that it may still exist, and `vanished` that its metric has
    stopped. `epilogues` are lines for the message that resolves an alert.
    """

    causes: Sequence[Cause]
    hidden: Callable[[str], bool]
    vanished: Callable[[str], bool]
    epilogues: Mapping[str, Sequence[str]]


def is_silenced(alert: str, silences: Mapping[str, float], now: float) -> bool:
    """A silence is a shell pattern for an id, or for its leading parts."""
    return any(
        now < until and (alert == each or fnmatchcase(f"{alert}/", f"{each}/*"))
        for each, until in silences.items()
    )


def message(alert: str, level: str, title: str, lines: Iterable[str], now: float) -> Message:
    """With names from users as plain text, and within the size limits."""
    body = "\n".join(one_line(line, 500) for line in lines)
    body = body.encode()[:BODY_LENGTH].decode(errors="ignore")
    return Message(alert, level, one_line(title), body, now)


def advance(
    known: Mapping[str, Alert], sight: Sight, silences: Mapping[str, float], now: float
) -> tuple[dict[str, Alert], list[Message]]:
    """The alerts after a cycle, and the messages to send. A silence postpones messages."""
    alerts, messages = dict(known), list[Message]()

    def may_send(alert: str) -> bool:
        return len(messages) < MESSAGES_AT_ONCE and not is_silenced(alert, silences, now)

    for cause in sorted(sight.causes, key=lambda each: each.level != CRITICAL):
        limit = ALERTS * (CRITICAL_HEADROOM if cause.level == CRITICAL else 1)
        if cause.id not in alerts and len(alerts) >= limit:
            continue
        alert = _present(known.get(cause.id), cause, now)
        new = not alert.sent and now - alert.since >= cause.delay
        if (new or (alert.sent, cause.level) == (WARNING, CRITICAL)) and may_send(cause.id):
            lines = [f"Since {timestamp(alert.since)}.", *cause.details]
            if alert.flapping:
                calm = rounded(FLAPPING_CLEAR_SECONDS)
                lines.append(f"This alert is flapping, and resolves only after {calm} of calm.")
            messages.append(message(cause.id, cause.level, cause.title, lines, now))
            alert = replace(alert, sent=cause.level, title=messages[-1].title)
        alerts[cause.id] = alert

    for name in sorted(known.keys() - {cause.id for cause in sight.causes}):
        alert = known[name]
        if alert.firing and sight.hidden(name):
            alerts[name] = replace(alert, cleared=0.0)
            continue
        alerts[name] = alert = replace(alert, cleared=alert.cleared or now)
        absent = now - alert.cleared
        if not alert.firing:
            if absent >= (REMEMBER_SECONDS if alert.sent or alert.flapping else CLEAR_SECONDS):
                del alerts[name]
        elif absent >= _clear_seconds(alert) and may_send(name):
            messages.append(_resolution(name, alert, sight, now))
            alerts[name] = replace(alert, sent=RESOLVED)
    return alerts, messages


def _clear_seconds(alert: Alert) -> float:
    return FLAPPING_CLEAR_SECONDS if alert.flapping else CLEAR_SECONDS


def _present(alert: Alert | None, cause: Cause, now: float) -> Alert:
    fresh = Alert(cause.level, one_line(cause.title), now)
    if alert is None:
        return fresh
    if not alert.firing and alert.cleared and now - alert.cleared >= CLEAR_SECONDS:
        return replace(fresh, flapping=alert.flapping or alert.sent == RESOLVED)
    # The resolution repeats the title that was sent.
    title = alert.title if alert.firing else fresh.title
    return replace(alert, level=fresh.level, title=title, cleared=0.0)


def _resolution(name: str, alert: Alert, sight: Sight, now: float) -> Message:
    lines = [f"It lasted {rounded(alert.cleared - alert.since)}, from {timestamp(alert.since)}."]
    if sight.vanished(name):
        lines.append("The alert is closed because the metric is no longer reported.")
        return message(name, NO_DATA, alert.title, lines, now)
    return message(name, RESOLVED, alert.title, [*lines, *sight.epilogues.get(name, ())], now)
