"""Which backups of a service there are, and whether they are as new as they should be.

bob/backups/<service>    this record. Only the robot writes it.
"""

from __future__ import annotations

from collections.abc import Callable

from pydantic import BaseModel, ConfigDict

from bob.clients.consul import Consul
from bob.keys import BACKUPS
from bob.releases import UNRECORDED
from bob.state.cluster_records import ClusterRecords

HOUR = 3600.0
FIRST_HOURS = 1.0  # a cluster that is just being set up has other things to do


class Backup(BaseModel):
    """One backup, whose name is the time (UTC) at which it was asked for. `node` keeps it, `source`
    is the node that it was made of, and `release` the OpenStack release of its schemas."""

    model_config = ConfigDict(frozen=True, extra="ignore")

    id: str
    node: str
    source: str = ""
    made: float
    bytes: int = 0
    tables: int = 0
    release: str = UNRECORDED


class Restored(BaseModel):
    """How far an operation is that brings a backup back.

    `cluster` and `number` are where the restored database begins. `placed`: it is the data of its
    node now. `swapped`: no node has other data in its place any more.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    operation: str
    node: str
    cluster: str
    number: int
    placed: bool = False
    swapped: bool = False


class Backups(BaseModel):
    """The record. `every`: hours between two, 0: none are made. `since`: when it was begun."""

    model_config = ConfigDict(frozen=True, extra="ignore")

    every: float = 0.0
    kept: int = 0
    since: float = 0.0
    backups: tuple[Backup, ...] = ()
    """The newest last."""
    restored: Restored | None = None

    def due(self, now: float) -> bool:
        """Whether it is time for the next one."""
        if not self.every:
            return False
        if not self.backups:
            return now - self.since >= min(FIRST_HOURS, self.every) * HOUR
        return now - self.backups[-1].made >= self.every * HOUR

    def late(self, now: float) -> bool:
        """Whether a person has to see to it: one that should be there was not made in time."""
        last = self.backups[-1].made if self.backups else self.since
        return bool(self.every) and now - last >= (2 * self.every + FIRST_HOURS) * HOUR

    def find(self, text: str) -> Backup | None:
        """The backup with this id or beginning of one; the newest for "last"."""
        if text == "last":
            return self.backups[-1] if self.backups else None
        found = [each for each in self.backups if each.id.startswith(text)]
        return found[0] if len(found) == 1 else None


def read(consul: Consul, service: str) -> Backups:
    """The record; an empty one when nobody has written it yet."""
    entry = consul.kv.get(BACKUPS + service)
    return Backups.model_validate_json(entry.value) if entry else Backups()


def change(records: ClusterRecords, service: str, changed: Callable[[Backups], Backups]) -> None:
    """Make of the record what `changed` makes of it as it is now."""

    def new(known: bytes | None) -> str:
        before = Backups.model_validate_json(known) if known else Backups()
        return changed(before).model_dump_json(indent=2)

    records.change(BACKUPS + service, lambda entry: new(entry.value if entry else None))
