"""Warns of rules that can never fire, because nothing reports their metric or tags."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from difflib import get_close_matches

from bob.alerts.rules import Rule
from bob.errors import BobError
from bob.monitoring.database import Database

Keys = Mapping[str, Collection[str]]
"""The names of fields or tags, by measurement."""
LISTS = {"measurement": "MEASUREMENTS", "field": "FIELD KEYS", "tag": "TAG KEYS"}


def check(rules: Sequence[Rule], database: Database) -> Iterator[str]:
    """Yield warnings for rules whose metric or tags are missing from the stored data."""
    for name in sorted({rule.database for rule in rules}):
        try:
            fields, tags = (_keys(database, name, kind) for kind in ("FIELD", "TAG"))
        except BobError as error:
            yield f"The rules are stored, but their metrics were not checked: {error}"
            return
        for rule in rules:
            if rule.database == name:
                yield from warnings(rule, fields, tags)


def warnings(rule: Rule, fields: Keys, tags: Keys) -> Iterator[str]:
    """Yield a warning for a rule's unknown measurement, field or tags. Pure."""
    measurement, field = rule.metric.split(".", 1)
    if measurement not in fields:
        yield _warning(rule, "measurement", measurement, fields)
        return
    if field not in fields[measurement]:
        yield _warning(rule, "field", field, fields[measurement])
    for tag in rule.where:
        if tag not in (known := tags.get(measurement, ())):
            yield _warning(rule, "tag", tag, known)


def _keys(database: Database, name: str, kind: str) -> Keys:
    found = database.query(f"SHOW {kind} KEYS", database=name)
    return {series["name"]: [row[0] for row in series["values"]] for series in found}


def _warning(rule: Rule, kind: str, name: str, known: Collection[str]) -> str:
    close = get_close_matches(name, known, n=1, cutoff=0.8)
    hint = f"Did you mean {close[0]}?" if close else f"See: bob metrics 'SHOW {LISTS[kind]}'"
    return f"Rule {rule.name}: no data has the {kind} {name!r} so far. {hint}"
