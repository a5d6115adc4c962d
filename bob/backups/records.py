"""What Consul knows of a target: its schedule and results, and an index of its backups."""

from __future__ import annotations

import json
import zlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from pydantic import BaseModel, TypeAdapter

from bob.backups.catalog import Backup, Catalog
from bob.clients.consul import Consul
from bob.errors import UsageError
from bob.keys import BACKUP_INDEX, ROUTINES
from bob.state.cluster_records import ClusterRecords
from bob.state.routines import Routine

PREFIX = "backups/"
_HISTORY = TypeAdapter(list[Backup])


class Drill(BaseModel):
    """A test restore that has booted."""

    name: str
    time: float
    seconds: float
    proof: str


class Status(Routine):
    """`period` is 0 without a schedule. `limit` is in MB/s. Times are Unix time.

    `complete` is when the last run that left nothing out was due. `attempts` counts the runs since
    the time that is due now. `errors` has the last failure of each kind of work, until it succeeds.

    `in_week` is the scheduled time as an offset into the week, which outlasts a change of `period`.
    `absent` has the seconds for which each subject has been deleted, as of the run due `counted`.
    `excluded` names what the last run left out because of backup=off. `failed_drills` has a name
    and an error for each VM. `drills_left` counts the rest of a round of `drill_vms`.
    `pruning` is the operation that is removing backups.
    """

    url: str = ""
    period: int = 0
    offset: int = 0
    keep: Mapping[str, int] = {}
    limit: int = 100
    drill_period: int = 0
    since: float = 0.0
    attempted: float = 0.0
    attempts: int = 0
    complete: float = 0.0
    vms: int = 0
    drill_attempted: float = 0.0
    drill_subject: str = ""
    drill: Drill | None = None
    errors: Mapping[str, str] = {}
    damaged: tuple[str, ...] = ()
    in_week: int | None = None
    keep_deleted: int = 0
    absent: Mapping[str, int] = {}
    counted: float = 0.0
    excluded: tuple[str, ...] = ()
    drill_vms: int = 1
    drills_left: int = 0
    failed_drills: Mapping[str, str] = {}
    pruning: str = ""


def scope(name: str) -> str:
    """Held by whatever writes to a target; also the name of its routine."""
    return PREFIX + name


def statuses(routines: Mapping[str, Mapping[str, Any]]) -> dict[str, Status]:
    """By target."""
    ours = {key: each for key, each in routines.items() if key.startswith(PREFIX)}
    return {key.removeprefix(PREFIX): Status.model_validate(each) for key, each in ours.items()}


def read_all(consul: Consul) -> dict[str, Status]:
    """By target."""
    return statuses({e.key.removeprefix(ROUTINES): e.json() for e in consul.kv.list(ROUTINES)})


def chosen(consul: Consul, name: str) -> str:
    """The target of that name, or the only one. Raises `UsageError`."""
    known = list(read_all(consul))
    if name in known or (not name and len(known) == 1):
        return name or known[0]
    if not known:
        raise UsageError("there is no backup target", cure="bob backups target add NAME URL")
    problem = f"there is no backup target {name!r}" if name else "choose a target with --target"
    raise UsageError(problem, cure=f"Available: {', '.join(known)}.")


def update(records: ClusterRecords, name: str, **fields: Any) -> None:
    """Set fields of a target's status."""
    Status.change(records, scope(name), lambda _: fields)


def report(records: ClusterRecords, name: str, work: str, error: str) -> None:
    """An empty error clears the last one."""

    def changed(known: Status) -> dict[str, Any]:
        return {"errors": {k: v for k, v in {**known.errors, work: error[:900]}.items() if v}}

    Status.change(records, scope(name), changed)


def index(consul: Consul, name: str) -> Catalog:
    """The backups on a target when it was last read, without their streams."""
    found = Catalog()
    for entry in consul.kv.list(f"{BACKUP_INDEX}{name}/"):
        history = _HISTORY.validate_json(zlib.decompress(entry.value))
        found.history[history[0].subject] = history
    return found


def history_of(consul: Consul, name: str, subject: str) -> list[Backup]:
    """The index of one subject, oldest first."""
    entry = consul.kv.get(f"{BACKUP_INDEX}{name}/{subject}")
    return _HISTORY.validate_json(zlib.decompress(entry.value)) if entry else []


def newest(consul: Consul, name: str) -> Iterator[Backup]:
    """That of each subject."""
    for entry in consul.kv.list(f"{BACKUP_INDEX}{name}/"):
        yield Backup.model_validate(json.loads(zlib.decompress(entry.value))[-1])


def publish(records: ClusterRecords, name: str, subject: str, history: Sequence[Backup]) -> None:
    """Update the index for one subject."""
    packed = zlib.compress(_HISTORY.dump_json(list(history))) if history else None
    records.put(f"{BACKUP_INDEX}{name}/{subject}", packed)
