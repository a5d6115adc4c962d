"""What Consul knows of a target: its schedule and results, and an index of its backups."""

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
from bob.keys import BACKUP_INDEX, ROUTINES
from bob.state.cluster_records import ClusterRecords
from bob.state.routines import Routine, describe

PREFIX, DEFAULT = "backups/", ""
_HISTORY = TypeAdapter(list[Backup])


class Drill(BaseModel):
    """A test restore that has booted."""

    name: str
    time: float
    seconds: float
    proof: str


class Schedule(BaseModel):
    """When runs are due, and what they have achieved. `period` is 0 for off. Times are Unix time.

    `complete` is when the last run that left nothing out was due. `attempts` counts the runs since
    the time that is due now. `in_week` is the scheduled time as an offset into the week, which
    outlasts a change of `period`.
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
        """Like "every day at 02:00 UTC, keeping 7d,4w"."""
        kept = ",".join(f"{count}{unit}" for unit, count in self.keep.items())
        return (
            f"{describe(self.period, self.offset, zone)}, keeping {kept}" if self.period else "off"
        )


class Policy(Schedule):
    """The schedule of one VM or project. `name` is like "vm web"."""

    name: str = ""
    error: str = ""


class Status(Routine, Schedule):
    """A target's settings and results, with its own schedule. `limit` is in MB/s.

    `errors` has the last failure of each kind of work, until it succeeds. `policies` are by the id
    of a VM or project. `absent` has the seconds for which each subject has been deleted, as of the
    run due `counted`. `excluded` names what the last run left out. `failed_drills` has a name and
    an error for each VM. `drills_left` counts the rest of a round of `drill_vms`.

    `verified` is the repository whose verification began last, at `verify_attempted`. `changed` is
    when a backup last ended. For a `copy_of` another target, `attempted` and `complete` are when
    copies began.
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
        """Whether it is neither a copy nor read-only."""
        return not (self.copy_of or self.read_only)

    @property
    def schedules(self) -> dict[str, Schedule]:
        """The policies, and the target's own schedule under the key `DEFAULT`."""
        return {DEFAULT: self, **self.policies}

    def schedule_key(self, subject: str, project: str) -> str:
        """Return the key of a subject's schedule. A VM's wins over its project's."""
        return next((each for each in (subject, project) if each in self.policies), DEFAULT)


def scope(name: str, *work: object) -> str:
    """Name the scope of a target, which is also its routine's name, or of some work on it."""
    return "/".join(map(str, (PREFIX + name, *work)))


def busy(held: Iterable[str], name: str, *work: object) -> list[str]:
    """Return those of the `held` scopes that are at or below that of a target or its work."""
    return [each for each in held if f"{each}/".startswith(f"{scope(name, *work)}/")]


def statuses(routines: Mapping[str, Mapping[str, Any]]) -> dict[str, Status]:
    """By target."""
    ours = {key: each for key, each in routines.items() if key.startswith(PREFIX)}
    return {key.removeprefix(PREFIX): Status.model_validate(each) for key, each in ours.items()}


def read_all(consul: Consul) -> dict[str, Status]:
    """By target."""
    return statuses({e.key.removeprefix(ROUTINES): e.json() for e in consul.kv.list(ROUTINES)})


def chosen(consul: Consul, name: str) -> str:
    """The target of that name, or the only one that takes backups. Raises `UsageError`."""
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
    """Set the `fields` of those schedules of `keys` that still exist."""

    def changed(known: Status) -> dict[str, Any]:
        policies = {
            key: each.model_copy(update=fields(each)) if key in wanted else each
            for key, each in known.policies.items()
        }
        return {**(fields(known) if DEFAULT in wanted else {}), "policies": policies}

    wanted = {*keys}
    Status.change(records, scope(name), changed)


def report(records: ClusterRecords, name: str, work: str, error: str) -> None:
    """An empty error clears the last one."""

    def changed(known: Status) -> dict[str, Any]:
        return {"errors": {k: v for k, v in {**known.errors, work: error[:900]}.items() if v}}

    Status.change(records, scope(name), changed)


def index(consul: Consul, name: str) -> Catalog:
    """The backups on a target when it was last read, without their streams."""
    found = Catalog()
    found.history.update((each[0].subject, each) for each in _histories(consul, name))
    return found


def latest(consul: Consul, name: str) -> Catalog:
    """The same with only the newest backup of each subject."""
    found = Catalog()
    found.history.update((each.subject, [each]) for each in newest(consul, name))
    return found


def _histories(consul: Consul, name: str) -> Iterator[list[Backup]]:
    for entry in consul.kv.list(f"{BACKUP_INDEX}{name}/"):
        yield _HISTORY.validate_json(zlib.decompress(entry.value))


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


class InConsul(Index):
    """The index of the target `name`."""

    def __init__(self, consul: Consul, records: ClusterRecords, name: str) -> None:
        self._consul, self._records, self._name = consul, records, name

    def history(self, subject: str) -> list[Backup]:
        return history_of(self._consul, self._name, subject)

    def histories(self) -> Iterator[list[Backup]]:
        return _histories(self._consul, self._name)

    def put(self, subject: str, history: Sequence[Backup]) -> None:
        publish(self._records, self._name, subject, history)
