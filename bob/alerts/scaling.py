"""Rules that scale an environment while they fire."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any

from bob.alerts.facts import Evaluation
from bob.alerts.model import Alert
from bob.alerts.rules import FIRING, Rule, Scale
from bob.clients.consul import Consul
from bob.durations import parse_seconds
from bob.environments import decide, record
from bob.state.cluster_records import ClusterRecords


def due(
    rules: Iterable[Rule],
    results: Mapping[str, Evaluation],
    alerts: Mapping[str, Alert],
    now: float,
) -> dict[str, Scale]:
    """Return the scaling step due for each environment. Pure.

    Scaling up wins over scaling down, and missing data triggers neither.
    """

    def fires(rule: Rule) -> bool:
        result = results.get(rule.name)
        causes = result.causes if result and result.state == FIRING else ()
        return any(c.id in alerts and now - alerts[c.id].since >= c.delay for c in causes)

    firing = [rule.scale for rule in rules if rule.scale and fires(rule)]
    return {each.env: each for each in sorted(firing, key=lambda each: each.by)}


def request(consul: Consul, records: ClusterRecords, steps: Iterable[Scale], now: float) -> None:
    """Record each environment's new desired size for the robot to apply."""

    def changes(step: Scale, known: record.Environment) -> dict[str, Any]:
        wanted = decide.scaled(known, step.by, step.bound, parse_seconds(step.cooldown), now)
        return {} if wanted is None else {"wanted": wanted}

    for step in steps:
        if known := record.read(consul, step.env):
            record.update(records, known, partial(changes, step))
