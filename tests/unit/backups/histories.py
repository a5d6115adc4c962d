"""Catalogs that grow and expire as a target's does."""

from datetime import UTC, datetime

from ulid import ULID

from bob.backups import retention
from bob.backups.catalog import Backup, Part, Stream
from bob.state.routines import DAY

START = datetime(2026, 1, 1, 2, tzinfo=UTC).timestamp()
KEEP = retention.parse("7d,4w,12m")


def add(catalog, day, subject="web", **more):
    ident, last = str(ULID.from_timestamp(START + day * DAY)), catalog.newest(subject)
    part = Part(source=f"vms/{subject}", version=ident, size=1)
    chained = last and retention.extends(catalog, last.parts[0], START + day * DAY)
    catalog.streams[part.stream] = Stream(part.stream, "", last.parts[0].stream if chained else "")
    fields = {"name": subject, "scheduled": True, "kind": "vm"} | more
    catalog.add(backup := Backup(id=ident, subject=subject, parts=(part,), **fields))
    return backup


def expire(catalog, keep=KEEP, damaged=(), deleted=()):
    gone = retention.expired(catalog, keep, damaged, deleted)
    for stream in retention.unused(catalog, {each.id for each in gone}):
        del catalog.streams[stream.name]
    for each in gone:
        catalog.history[each.subject].remove(each)
    return gone
