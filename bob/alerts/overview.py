"""Lists alerts and adds silences on behalf of commands."""

from __future__ import annotations

from typing import Any

from bob.alerts import rules, store, targets
from bob.alerts.lifecycle import is_silenced
from bob.alerts.model import Alert
from bob.clients.consul import Consul
from bob.errors import UsageError
from bob.keys import ALERT_SILENCES_KEY
from bob.monitoring import documents

PATTERN_LENGTH = 255


def overview(consul: Consul, now: float) -> dict[str, Any]:
    """Return the active alerts, rules, targets and silences as JSON-serialisable data."""
    state, silences = store.load(consul)[0], documents.read(consul, ALERT_SILENCES_KEY)

    def phase(name: str, alert: Alert) -> str:
        if is_silenced(name, silences, now):
            return "silenced"
        return "clearing" if alert.cleared else "firing" if alert.firing else "pending"

    return {
        "alerts": [
            {
                "id": name,
                "state": phase(name, a),
                "level": a.level,
                "since": a.since,
                "title": a.title,
            }
            for name, a in sorted(state.alerts.items())
            if a.firing or not a.cleared
        ],
        "rules": [
            {
                "name": r.name,
                "state": state.rules.get(r.name, rules.UNKNOWN),
                "condition": r.condition,
            }
            for r in rules.stored(consul).rules
        ],
        "targets": [
            {
                "name": name,
                "service": d.service,
                "queued": max(state.sequence - d.sent, 0),
                "error": d.error,
            }
            for name, d in targets.deliveries(consul).items()
        ],
        "silences": [{"pattern": p, "until": at} for p, at in silences.items() if at > now],
    }


def silence(consul: Consul, pattern: str, now: float, seconds: float) -> None:
    """Add a silence and delete the expired ones."""
    if not 0 < len(pattern) <= PATTERN_LENGTH or not pattern.isprintable():
        raise UsageError("that is not an alert id or pattern", cure="See the ids: bob alert ls")

    def change(known: dict[str, Any]) -> None:
        for expired in [each for each, until in known.items() if until <= now]:
            del known[expired]
        known[pattern] = now + seconds

    documents.edit(consul, ALERT_SILENCES_KEY, change)
