"""A backup target's records in Consul: its schedule, its results and an index of its backups."""

from __future__ import annotations

import json
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any

from pydantic import BaseModel, TypeAdapter

from bob.backups import placement
from bob.backups.catalog import Backup, Catalog
from bob.backups.index import Index
from bob.clients.consul import Consul
from bob.errors import UsageError
from bob.keys import BACKUP_INDEX, BACKUP_ROUTINES, ROUTINES
from bob.state.cluster_records import ClusterRecords
from bob.state.routines import Routine, describe

PREFIX, DEFAULT = BACKUP_ROUTINES.removeprefix(ROUTINES), ""
_HISTORY = TypeAdapter(list[Backup])


class Drill(BaseModel):
    """The result of a successful test restore."""

    name: str
    time: float
    seconds: float
    proof: str


class Schedule(BaseModel):
    """A backup schedule and its progress. A `period` of 0 means off. Times are Unix time.

    `complete` is the due time of the last fully successful run. `attempts` counts the runs since
    the current due time. `in_week` is the scheduled time as an offset into the week, which survives
    a change of `period`.
    """

    period: int = 0
    offset: int = 0
    in_week: int | None = None
    keep: Mapping[str, int] = {}
    since: float = 0.0
    attempted: float = 0.0
    attempts: int = 0
    complete: float = 0.0

    def described(self, zone: str = "") -> str:
        """Describe the schedule, e.g. "every day at 02:00 UTC, keeping 7d,4w"."""
        kept = ",".join(f"{count}{unit}" for unit, count in self.keep.items())
        return (
            f"{describe(self.period, self.offset, zone)}, keeping {kept}" if self.period else "off"
        )


class Policy(Schedule):
    """The schedule of one VM or project. `name` is like "vm web"."""

    name: str = ""
    error: str = ""


class Status(Routine, Schedule):
    """A target's settings, results and default schedule.

    - `limit` is in MB/s.
    - `errors` holds the last failure of each kind of work, until that work succeeds.
    - `policies` is keyed by VM or project id.
    - `absent` holds the seconds since each subject's deletion, as of the run due at `counted`.
    - `excluded` names what the last run left out.
    - `failed_drills` holds a name and an error per VM.
    - `drills_left` counts the drills remaining in a round of `drill_vms`.
    - `verified` is the repository verified last; the last attempt began at `verify_attempted`.
    - `changed` is when a backup last finished.
    - For a `copy_of` another target, `attempted` and `complete` are start times of copies.
    """

    url: str = ""
    limit: int = 100
    parallel: int = 4
    zone: str = ""
    policies: Mapping[str, Policy] = {}
    drill_period: int = 0
    vms: int = 0
    drill_attempted: float = 0.0
    drill_subject: str = ""
    drill: Drill | None = None
    errors: Mapping[str, str] = {}
    damaged: tuple[str, ...] = ()
    keep_deleted: int = 0
    absent: Mapping[str, int] = {}
    counted: float = 0.0
    excluded: tuple[str, ...] = ()
    drill_vms: int = 1
    drills_left: int = 0
    failed_drills: Mapping[str, str] = {}
    per_repository: int = placement.SUBJECTS
    repositories: int = 1
    verify_period: int = 0
    verify_attempted: float = 0.0
    verified: int = 0
    changed: float = 0.0
    copy_of: str = ""
    read_only: bool = False
    append_only: bool = False

    @property
    def takes_backups(self) -> bool:
        """Whether the target is neither a copy nor read-only."""
        return not (self.copy_of or self.read_only)

    @property
    def schedules(self) -> dict[str, Schedule]:
        """The policies, and the target's own schedule under the key `DEFAULT`."""
        return {DEFAULT: self, **self.policies}

    def schedule_key(self, subject: str, project: str) -> str:
        """Return the key of a subject's schedule. A VM's wins over its project's."""
        return next((each for each in (subject, project) if each in self.policies), DEFAULT)


def scope(name: str, *work: object) -> str:
    """Return the scope of a target (also the name of its routine), or of some work on it."""
    return "/".join(map(str, (PREFIX + name, *work)))


def is_work(scope: str) -> bool:
    """Return whether a scope is of work on a target, like a backup, and not the whole target's."""
    return scope.startswith(PREFIX) and "/" in scope.removeprefix(PREFIX)


def busy(held: Iterable[str], name: str, *work: object) -> list[str]:
    """Return the `held` scopes at or below the scope of a target or its work."""
    return [each for each in held if f"{each}/".startswith(f"{scope(name, *work)}/")]


def statuses(routines: Mapping[str, Mapping[str, Any]]) -> dict[str, Status]:
    """Extract each target's status from the routines, by target name."""
    ours = {key: each for key, each in routines.items() if key.startswith(PREFIX)}
    return {key.removeprefix(PREFIX): Status.model_validate(each) for key, each in ours.items()}


def read_all(consul: Consul) -> dict[str, Status]:
    """Read each target's status from Consul, by target name."""
    return statuses({e.key.removeprefix(ROUTINES): e.json() for e in consul.kv.list(ROUTINES)})


def chosen(consul: Consul, name: str) -> str:
    """Resolve a target name; default to the only one that takes backups. Raises `UsageError`."""
    known = read_all(consul)
    own = [key for key, each in known.items() if each.takes_backups] or [*known]
    if name in known or (not name and len(own) == 1):
        return name or own[0]
    if not known:
        raise UsageError("there is no backup target", cure="bob backups target add NAME URL")
    problem = f"there is no backup target {name!r}" if name else "choose a target with --target"
    raise UsageError(problem, cure=f"Available: {', '.join(known)}.")


def update(records: ClusterRecords, name: str, **fields: Any) -> None:
    """Set fields of a target's status."""
    Status.change(records, scope(name), lambda _: fields)


def update_schedules(
    records: ClusterRecords,
    name: str,
    keys: Iterable[str],
    fields: Callable[[Schedule], Mapping[str, Any]],
) -> None:
    """Set `fields` on each schedule in `keys` that still exists."""

    def changed(known: Status) -> dict[str, Any]:
        policies = {
            key: each.model_copy(update=fields(each)) if key in wanted else each
            for key, each in known.policies.items()
        }
        return {**(fields(known) if DEFAULT in wanted else {}), "policies": policies}

    wanted = {*keys}
    Status.change(records, scope(name), changed)


def report(records: ClusterRecords, name: str, work: str, error: str) -> None:
    """Record the latest error of a kind of work. An empty string clears it."""

    def changed(known: Status) -> dict[str, Any]:
        return {"errors": {k: v for k, v in {**known.errors, work: error[:900]}.items() if v}}

    Status.change(records, scope(name), changed)


def index(consul: Consul, name: str) -> Catalog:
    """Return a target's backups as last indexed, without their streams."""
    found = Catalog()
    found.history.update((each[0].subject, each) for each in _histories(consul, name))
    return found


def latest(consul: Consul, name: str) -> Catalog:
    """Like `index`, but with only the newest backup of each subject."""
    found = Catalog()
    found.history.update((each.subject, [each]) for each in newest(consul, name))
    return found


def _histories(consul: Consul, name: str) -> Iterator[list[Backup]]:
    for entry in consul.kv.list(f"{BACKUP_INDEX}{name}/"):
        yield _HISTORY.validate_json(zlib.decompress(entry.value))


def history_of(consul: Consul, name: str, subject: str) -> list[Backup]:
    """Return a subject's indexed backups, oldest first."""
    entry = consul.kv.get(f"{BACKUP_INDEX}{name}/{subject}")
    return _HISTORY.validate_json(zlib.decompress(entry.value)) if entry else []


def newest(consul: Consul, name: str) -> Iterator[Backup]:
    """Yield the newest indexed backup of each subject."""
    for entry in consul.kv.list(f"{BACKUP_INDEX}{name}/"):
        yield Backup.model_validate(json.loads(zlib.decompress(entry.value))[-1])


def publish(records: ClusterRecords, name: str, subject: str, history: Sequence[Backup]) -> None:
    """Update the index for one subject."""
    packed = zlib.compress(_HISTORY.dump_json(list(history))) if history else None
    records.put(f"{BACKUP_INDEX}{name}/{subject}", packed)


class InConsul(Index):
    """The index of the target `name`, stored in Consul."""

    def __init__(self, consul: Consul, records: ClusterRecords, name: str) -> None:
        self._consul, self._records, self._name = consul, records, name

    def history(self, subject: str) -> list[Backup]:
        return history_of(self._consul, self._name, subject)

    def histories(self) -> Iterator[list[Backup]]:
        return _histories(self._consul, self._name)

    def put(self, subject: str, history: Sequence[Backup]) -> None:
        publish(self._records, self._name, subject, history)
