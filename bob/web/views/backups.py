"""Backup targets and backups."""

from __future__ import annotations

from dataclasses import dataclass

from bob.actions.model import Key
from bob.actions.users import NotFound
from bob.backups import records
from bob.backups.catalog import Backup
from bob.state.routines import describe
from bob.web.views.paging import Number, Paging, Search, cut, search
from bob.web.visit import AsPerson, Visit


@dataclass(frozen=True)
class BackupRow:
    """A backup. `subject` is the id of a VM, volume, image or the cluster. `size` is in bytes."""

    id: str
    target: str
    kind: str
    subject: str
    name: str
    at: float
    size: int
    damaged: bool


@dataclass(frozen=True)
class TargetRow:
    """A backup target. `complete` is the Unix time of the last run that omitted nothing, or 0."""

    name: str
    url: str
    schedule: str
    complete: float
    drill: records.Drill | None
    errors: dict[str, str]
    copy_of: str
    read_only: bool
    append_only: bool


@dataclass(frozen=True)
class Backups:
    """The newest backup of each subject, the oldest of them first."""

    targets: list[TargetRow]
    backups: list[BackupRow]
    paging: Paging


def _row(target: str, backup: Backup, status: records.Status | None) -> BackupRow:
    return BackupRow(
        backup.id,
        target,
        backup.kind,
        backup.subject,
        backup.name,
        backup.time,
        sum(each.size for each in backup.parts),
        bool(status and backup.id in status.damaged),
    )


def history_of(visit: Visit, subject: str, *, required: bool = False) -> list[BackupRow] | None:
    """List a subject's backups that the user may see, newest first.

    With `required`, read them synchronously instead of returning None while they load.
    """
    consul = visit.state.site.consul

    def read() -> list[tuple[str, BackupRow]]:
        targets = records.read_all(consul).items()
        found = ((t, b, its) for t, its in targets for b in records.history_of(consul, t, subject))
        rows = ((each[1].project, _row(*each)) for each in found)
        return sorted(rows, key=lambda each: each[1].id, reverse=True)

    known = read() if required else visit.read(visit.source("Backups", subject, read, 60))
    return None if known is None else [row for owner, row in known if visit.user.sees(owner)]


def backups(visit: AsPerson, q: Search = "", page: Number = 1) -> Backups:
    """The targets, and the newest backups. A member sees the project's backups, and no target."""
    known = records.statuses(visit.need(visit.state.view).routines)
    listed = (visit.read(visit.state.backups) or {}).values()
    newest = [each for each in listed if visit.user.sees(each[1].project)]
    found, paging = cut(search(newest, q, lambda e: f"{e[1].name} {e[1].kind} {e[0]}"), page)
    targets = [
        TargetRow(
            name,
            each.url,
            describe(each.period, each.offset, each.zone) if each.period else "",
            each.complete,
            each.drill,
            dict(each.errors),
            each.copy_of,
            each.read_only,
            each.append_only,
        )
        for name, each in known.items()
        if visit.user.reads_all
    ]
    return Backups(targets, [_row(*each, known.get(each[0])) for each in found], paging)


def backup_history(visit: AsPerson, subject: Key) -> list[BackupRow] | None:
    """All backups of one subject, also of a deleted one."""
    if (
        not (found := history_of(visit, subject, required=not visit.user.reads_all))
        and not visit.user.reads_all
    ):
        raise NotFound("there is no such backup")
    return found
