"""The record of a service's backups and their schedule.

Stored at `bob/backups/<service>`, and written only by the robot.
"""

from __future__ import annotations

from collections.abc import Callable

from pydantic import BaseModel, ConfigDict

from bob.clients.consul import Consul
from bob.keys import BACKUPS
from bob.releases import UNRECORDED
from bob.state.cluster_records import ClusterRecords

HOUR = 3600.0
FIRST_HOURS = 1.0  # delay of the first backup, as a new cluster is busy being set up


class Backup(BaseModel):
    """One backup, whose id is the UTC time of its request.

    `node` stores it, `source` is the node that it was taken from, and `release` is the OpenStack
    release of its schemas.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    id: str
    node: str
    source: str = ""
    made: float
    bytes: int = 0
    tables: int = 0
    release: str = UNRECORDED


class Restored(BaseModel):
    """The progress of a restore operation.

    `cluster` and `number` are the restored database's starting position. `placed` means that the
    restored data is in place on `node`, and `swapped` that no node has other data in place any
    more.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    operation: str
    node: str
    cluster: str
    number: int
    placed: bool = False
    swapped: bool = False


class Backups(BaseModel):
    """A service's backup schedule and its existing backups.

    `every` is the interval in hours; 0 disables backups. `since` is when the schedule started.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    every: float = 0.0
    kept: int = 0
    since: float = 0.0
    backups: tuple[Backup, ...] = ()
    """Oldest first."""
    restored: Restored | None = None

    def due(self, now: float) -> bool:
        """Return whether the next backup is due."""
        if not self.every:
            return False
        if not self.backups:
            return now - self.since >= min(FIRST_HOURS, self.every) * HOUR
        return now - self.backups[-1].made >= self.every * HOUR

    def late(self, now: float) -> bool:
        """Return whether a backup is so overdue that the operator should investigate."""
        last = self.backups[-1].made if self.backups else self.since
        return bool(self.every) and now - last >= (2 * self.every + FIRST_HOURS) * HOUR

    def find(self, text: str) -> Backup | None:
        """Return the backup with this id or unique id prefix, or the newest if `text` is `last`."""
        if text == "last":
            return self.backups[-1] if self.backups else None
        found = [each for each in self.backups if each.id.startswith(text)]
        return found[0] if len(found) == 1 else None


def read(consul: Consul, service: str) -> Backups:
    """Return a service's backup record, or an empty one if none exists."""
    entry = consul.kv.get(BACKUPS + service)
    return Backups.model_validate_json(entry.value) if entry else Backups()


def change(records: ClusterRecords, service: str, changed: Callable[[Backups], Backups]) -> None:
    """Update a service's backup record by applying `changed` to its current value."""

    def new(known: bytes | None) -> str:
        before = Backups.model_validate_json(known) if known else Backups()
        return changed(before).model_dump_json(indent=2)

    records.change(BACKUPS + service, lambda entry: new(entry.value if entry else None))
