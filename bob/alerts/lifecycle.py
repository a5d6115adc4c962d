"""The alert state machine: notifies when a cause persists, worsens or is resolved. Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase

from bob.alerts import members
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
OVERFLOW = "cluster/more-alerts"
UPDATE_SECONDS, CRITICAL_UPDATE_SECONDS = 600.0, 60.0  # between two messages about new members
LISTED = 20


@dataclass(frozen=True)
class Sight:
    """The causes observed in one cycle, and what is known about absent ones.

    `hidden` returns whether an absent cause may still exist, and `vanished` whether its metric is
    no longer reported. `epilogues` are extra lines for an alert's resolution message. `members` has
    the members of hidden causes, where known.
    """

    causes: Sequence[Cause]
    hidden: Callable[[str], bool]
    vanished: Callable[[str], bool]
    epilogues: Mapping[str, Sequence[str]]
    members: Mapping[str, Mapping[str, str]] = field(default_factory=dict)


def is_silenced(alert: str, silences: Mapping[str, float], now: float) -> bool:
    """Whether an active silence matches the alert id, or its leading segments, as a glob."""
    return any(
        now < until and (alert == each or fnmatchcase(f"{alert}/", f"{each}/*"))
        for each, until in silences.items()
    )


def message(alert: str, level: str, title: str, lines: Iterable[str], now: float) -> Message:
    """Build a message, replacing unprintable characters and truncating it to the size limits."""
    body = "\n".join(one_line(line, 500) for line in lines)
    body = body.encode()[:BODY_LENGTH].decode(errors="ignore")
    return Message(alert, level, one_line(title), body, now)


def advance(
    known: Mapping[str, Alert], sight: Sight, silences: Mapping[str, float], now: float
) -> tuple[dict[str, Alert], list[Message]]:
    """Return the alerts after one cycle and the messages to send. Silences postpone messages."""
    alerts, messages = dict(known), list[Message]()

    def may_send(alert: str) -> bool:
        return len(messages) < MESSAGES_AT_ONCE and not is_silenced(alert, silences, now)

    causes = _within_limit(sight.causes, known)
    for cause in causes:
        current = members.checksums(cause.members)
        alert = _follow(_present(known.get(cause.id), cause, now), current, now)
        if _is_due(alert, cause, now) and may_send(cause.id):
            messages.append(_notification(alert, cause, current, now))
            alert = replace(
                alert,
                sent=CRITICAL if alert.sent == CRITICAL else cause.level,
                title=messages[-1].title,
                members={**alert.members, **dict.fromkeys(current, 0.0)},
                grown=0.0,
                updated=now if alert.grown else alert.updated,
            )
        alerts[cause.id] = alert

    for name in sorted(known.keys() - {cause.id for cause in causes}):
        alert = known[name]
        if alert.firing and sight.hidden(name):
            if name in sight.members:
                alert = _follow(alert, members.checksums(sight.members[name]), now)
            alerts[name] = replace(alert, cleared=0.0, grown=0.0)
            continue
        alerts[name] = alert = replace(alert, cleared=alert.cleared or now, grown=0.0)
        absent = now - alert.cleared
        if not alert.firing:
            if absent >= (REMEMBER_SECONDS if alert.sent or alert.flapping else CLEAR_SECONDS):
                del alerts[name]
        elif absent >= _clear_seconds(alert) and may_send(name):
            messages.append(_resolution(name, alert, sight, now))
            alerts[name] = replace(alert, sent=RESOLVED, members={})
    return alerts, messages


def _within_limit(causes: Iterable[Cause], known: Collection[str]) -> list[Cause]:
    """Return the causes to track, critical first, merging those over the limit into one."""
    tracked, rest, count = list[Cause](), list[Cause](), len(known)
    for cause in sorted(causes, key=lambda each: each.level != CRITICAL):
        limit = ALERTS * (CRITICAL_HEADROOM if cause.level == CRITICAL else 1)
        if cause.id in known or count < limit:
            tracked.append(cause)
            count += cause.id not in known
        else:
            rest.append(cause)
    if not rest:
        return tracked
    overflow = Cause(
        OVERFLOW,
        CRITICAL if rest[0].level == CRITICAL else WARNING,
        "too many alerts to send one by one",
        ("What to do: see bob doctor", *(each.title for each in rest[:LISTED])),
        CLEAR_SECONDS,
        members={f"{each.id} {each.level}": each.title for each in rest},
    )
    return [overflow, *tracked]


def _follow(alert: Alert, current: Collection[str], now: float) -> Alert:
    """Record how a firing alert has changed since its last message."""
    if not alert.firing:
        return alert
    reported = members.retained(alert.members, current, now, CLEAR_SECONDS)
    grown = any(each not in reported for each in current)
    # Report a return to critical only after a long period at warning level.
    calmed = bool(alert.eased) and now - alert.eased >= FLAPPING_CLEAR_SECONDS
    sent = WARNING if calmed else alert.sent
    eased = (sent, alert.level) == (CRITICAL, WARNING)
    return replace(
        alert,
        sent=sent,
        members=reported,
        grown=(alert.grown or now) if grown else 0.0,
        eased=(alert.eased or now) if eased else 0.0,
    )


def _is_due(alert: Alert, cause: Cause, now: float) -> bool:
    if not alert.sent:
        return now - alert.since >= cause.delay
    if (alert.sent, cause.level) == (WARNING, CRITICAL):
        return True
    pause = CRITICAL_UPDATE_SECONDS if cause.level == CRITICAL else UPDATE_SECONDS
    return bool(alert.grown) and now - alert.grown >= cause.delay and now - alert.updated >= pause


def _notification(alert: Alert, cause: Cause, current: Mapping[str, str], now: float) -> Message:
    lines = [f"Since {timestamp(alert.since)}."]
    new = [label for each, label in current.items() if label and each not in alert.members]
    if alert.firing:
        lines += [f"New: {label}" for label in new[:LISTED]]
        if len(new) > LISTED:
            lines.append(f"New: {len(new) - LISTED} more")
    lines += cause.details
    if alert.flapping:
        calm = rounded(FLAPPING_CLEAR_SECONDS)
        lines.append(f"This alert is flapping, and resolves only after {calm} of calm.")
    return message(cause.id, cause.level, cause.title, lines, now)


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
