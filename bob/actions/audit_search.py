"""Searches the audit log, including its logins and its archive."""

from __future__ import annotations

import json
import zlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass, fields
from itertools import chain
from math import inf

from ulid import ULID

from bob.clients.consul import Consul
from bob.durations import iso, parse_since
from bob.keys import AUDIT, AUDIT_ARCHIVE, AUDIT_LOGINS


@dataclass(frozen=True, slots=True)
class Event:
    """An audited action or login. `time` is in ISO 8601 format; `project` and `vm` are ids."""

    time: str
    user: str
    title: str
    command: str
    error: str
    project: str
    vm: str
    operation: str
    id: str


COLUMNS = tuple(each.name for each in fields(Event))


def _lines(consul: Consul, since: float) -> Iterator[bytes]:
    yield from (each.value for each in chain(consul.kv.list(AUDIT), consul.kv.list(AUDIT_LOGINS)))
    for each in consul.kv.list(AUDIT_ARCHIVE):
        if ULID.from_str(each.key.removeprefix(AUDIT_ARCHIVE)).timestamp >= since:
            yield from zlib.decompress(each.value).splitlines()


def search(
    consul: Consul,
    words: str = "",
    period: tuple[float, float] = (0, inf),
    sees: Callable[[str], bool] = lambda _: True,
) -> list[Event]:
    """List the events in a period that contain all the words, newest first."""
    wanted, found = words.casefold().split(), {}
    for entry in map(json.loads, _lines(consul, period[0])):
        values = [entry.get(key, "") for key in COLUMNS[1:]]
        text = " ".join(values[:4]).casefold()
        if (
            "id" in entry
            and sees(entry["project"])
            and all(e in text or e in map(str.lower, values[4:]) for e in wanted)
        ):
            at = ULID.from_str(entry["id"]).timestamp
            if period[0] <= at < period[1]:
                found[entry["id"]] = Event(iso(at), *values)
    return [found[ident] for ident in sorted(found, reverse=True)]


def parse_period(since: str, until: str, now: float) -> tuple[float, float]:
    """Parse two optional times like 2d or 2026-03-01. Raises `UsageError`."""
    return parse_since(since, now) if since else 0, parse_since(
        until, now, "--until"
    ) if until else inf
