"""Computes the next alerting state and its messages from one cycle's facts. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from math import inf

from bob.alerts import departures, findings, hosts, lifecycle
from bob.alerts.facts import Facts
from bob.alerts.model import INFO, NO_DATA, WARNING, Cause, Incident, Message, State
from bob.alerts.rules import UNKNOWN
from bob.backups import records as backups
from bob.cloud import crashes
from bob.operations import record
from bob.operations.record import ROBOT
from bob.state import slots

RETURN_SECONDS = 300.0  # grace period for the services of a host that has returned
REPEAT_SECONDS = 3600.0  # between two messages about the same repair
ROUTINE = ("db-backup", "tune")
AFTER_FAILURE = ("replace-server", "promote", "demote", "rejoin", "deploy-storage")
ACTIONS = 10
CRASH = "vm/crash"


def decide(state: State, facts: Facts) -> tuple[State, list[Message]]:
    """Return the next state and the messages to send. The caller updates `sequence`."""
    now, lost = facts.now, hosts.failed(facts)
    away = {h: at or now for h, at in state.away.items() if now - (at or now) < RETURN_SECONDS}
    away |= dict.fromkeys(sorted(lost | facts.planned), 0.0)
    departed, explained = departures.track(state, facts, away)
    known = {h: each for h, each in state.incidents.items() if not _fails_again(h, state, facts)}
    incidents = hosts.track(known, facts)
    recent = any(now - each.since < RETURN_SECONDS for each in incidents.values())
    events = {text: at for text, at in state.events.items() if now - at < REPEAT_SECONDS}
    news = []
    for text, related in _actions(facts):
        if incidents and (related or recent):
            host = max(incidents, key=lambda each: incidents[each].since)
            actions = (*incidents[host].actions, text)[-ACTIONS:]
            incidents[host] = replace(incidents[host], actions=actions)
        elif not (related and away) and text not in events:
            events[text] = now
            news.append(text)

    sight = _sight(replace(state, away=away, explained=explained), facts, incidents)
    alerts, messages = lifecycle.advance(state.alerts, sight, facts.silences, now)
    if news and not lifecycle.is_silenced(ROBOT, facts.silences, now):
        messages.append(lifecycle.message(ROBOT, INFO, f"robot: {news[0]}", news, now))
    ended = {key: text for key, text in _ended_crashes(facts) if key not in events}
    events |= dict.fromkeys(ended, now)
    if ended and not lifecycle.is_silenced(CRASH, facts.silences, now):
        first, *_ = texts = list(ended.values())
        messages.append(lifecycle.message(CRASH, INFO, f"VM {first}", texts, now))
    unresolved = {name for name, alert in alerts.items() if alert.firing}
    kept = {h: each for h, each in incidents.items() if h in lost or _ids(h, facts) & unresolved}
    rules = {name: each.state for name, each in facts.rules.items()}
    return replace(
        state,
        alerts=alerts,
        incidents=kept,
        away=away,
        events=events,
        rules=rules,
        operations=facts.history,
        departed=departed,
        explained=explained,
    ), messages


def _fails_again(host: str, state: State, facts: Facts) -> bool:
    """Whether the host has failed again after recovering, which starts a new incident."""
    returned = state.away.get(host, -inf)
    was_back = returned != 0 and facts.now - returned >= lifecycle.CLEAR_SECONDS
    return was_back and host in hosts.failed(facts)


def _ids(host: str, facts: Facts) -> set[str]:
    return {f"{host}/host", f"zone/{facts.zones.get(host)}"}


def _actions(facts: Facts) -> Iterator[tuple[str, bool]]:
    """Yield each automatic action of the robot, and whether it is usual after a host failure."""
    for each in facts.finished:
        if each.requested_by == ROBOT and each.kind not in ROUTINE:
            yield f"{each.kind} {each.target}: {each.state}", each.kind in AFTER_FAILURE
    yield from ((text, False) for text in facts.repairs)


def _ended_crashes(facts: Facts) -> Iterator[tuple[str, str]]:
    """Yield a key and a text for each VM crash that ended within the last `REPEAT_SECONDS`."""
    for each in facts.crashes:
        recent = facts.now - (each.back or each.at) < REPEAT_SECONDS
        if recent and (text := crashes.outcome(each)):
            yield f"{CRASH} {each.vm} {each.at:.0f}", text


def _disturbs(operation: record.Operation) -> bool:
    """Return whether an operation may be restarting services. Tasks and backups do not."""
    harmless = slots.is_task(operation.scopes) or any(map(backups.is_work, operation.scopes))
    return operation.state is record.State.RUNNING and not harmless


def _sight(state: State, facts: Facts, incidents: Mapping[str, Incident]) -> lifecycle.Sight:
    away = state.away
    firing = {name for name, alert in state.alerts.items() if alert.firing}
    busy = any(map(_disturbs, facts.operations))
    causes = [hosts.cause(*each, incidents, facts) for each in hosts.groups(facts, firing).items()]
    causes += findings.causes(facts, away, disturbed=busy or bool(away), explained=state.explained)
    causes += _failed_operations(facts)
    muted = {name for rule in facts.rules.values() for name in rule.merged}
    for cause in (each for rule in facts.rules.values() for each in rule.causes):
        if cause.host in away:
            muted.add(cause.id)
        else:
            causes.append(cause)
    present = findings.present(facts)
    muted |= present.keys()

    def hidden(name: str) -> bool:
        place, subject = name.split("/")[:2]
        if place == "rule" and subject in facts.rules:
            rule = facts.rules[subject]
            lacks_data = rule.state == NO_DATA and bool(rule.causes)  # and alerts on that
            return name in muted or rule.state == UNKNOWN or lacks_data
        if subject == "host":
            return place in facts.down or hosts.is_returning(place, facts)
        return name in muted or place in facts.settling or away.get(place) == 0

    def vanished(name: str) -> bool:
        place, subject, *series = name.split("/")
        rule = facts.rules.get(subject) if place == "rule" else None
        return bool(rule and series and name not in rule.series)

    epilogues: dict[str, list[str]] = {}
    for host, incident in incidents.items():
        for name in _ids(host, facts):
            lines = epilogues.setdefault(name, [f"Hosts: {facts.spare or 'unknown'}"])
            lines.append(f"{host} {'is back' if host in facts.zones else 'was removed'}.")
            lines += hosts.outcome(host, incident)
    return lifecycle.Sight(causes, hidden, vanished, epilogues, present)


def _failed_operations(facts: Facts) -> Iterator[Cause]:
    for each in facts.operations:
        if each.state is record.State.FAILED:
            errors = (f"{step.title}: {step.error}" for step in each.steps if step.error)
            yield Cause(
                f"operation/{each.id}",
                WARNING,
                f"{each.kind} {each.target} has failed",
                (*errors, f"What to do: bob op show {each.id}, then retry or abort it."),
                findings.DELAY_SECONDS,
            )
