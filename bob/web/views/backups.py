"""Backup targets and backups."""

from __future__ import annotations

from dataclasses import dataclass

from bob.actions.model import Key
from bob.backups import records
from bob.backups.catalog import Backup
from bob.state.routines import describe
from bob.web.views.paging import Number, Paging, Search, cut, search
from bob.web.visit import AsAdmin, Visit


@dataclass(frozen=True)
class BackupRow:
    """`subject` is the id of a VM, a volume, an image or the cluster. `size` is in bytes."""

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
    """`complete` is the Unix time of the last run that left nothing out, or 0."""

    name: str
    url: str
    schedule: str
    complete: float
    drill: records.Drill | None
    errors: dict[str, str]


@dataclass(frozen=True)
class Backups:
    """The newest backup of each subject, the oldest of them first."""

    targets: list[TargetRow]
    backups: list[BackupRow]
    paging: Paging


def _row(target: str, backup: Backup, status: records.Status | None) -> BackupRow:
    return BackupRow(
        backup.id, target, backup.kind, backup.subject, backup.name, backup.time,
        sum(each.size for each in backup.parts), bool(status and backup.id in status.damaged),
    )  # fmt: skip


def history_of(visit: Visit, subject: str) -> list[BackupRow] | None:
    """Newest first. The caller has checked who may see it."""
    consul = visit.state.site.consul

    def read() -> list[BackupRow]:
        targets = records.read_all(consul).items()
        rows = (
            _row(t, b, its) for t, its in targets for b in records.history_of(consul, t, subject)
        )
        return sorted(rows, key=lambda each: each.id, reverse=True)

    return visit.read(visit.source("Backups", subject, read, 60))


def backups(visit: AsAdmin, q: Search = "", page: Number = 1) -> Backups:
    """The targets, and the newest backups."""
    known = records.statuses(visit.need(visit.state.view).routines)
    newest = list((visit.read(visit.state.backups) or {}).values())
    found, paging = cut(search(newest, q, lambda e: f"{e[1].name} {e[1].kind} {e[0]}"), page)
    targets = [
        TargetRow(
            name, each.url, describe(each.period, each.offset) if each.period else "",
            each.complete, each.drill, dict(each.errors),
        )
        for name, each in known.items()
    ]  # fmt: skip
    return Backups(targets, [_row(*each, known.get(each[0])) for each in found], paging)


def backup_history(visit: AsAdmin, subject: Key) -> list[BackupRow] | None:
    """All backups of one subject, also of a deleted one."""
    return history_of(visit, subject)
