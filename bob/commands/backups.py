"""`bob backups`: backups of the whole cloud, kept outside it."""

from __future__ import annotations

import enum
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands import _backup_recovery, _backup_targets
from bob.commands._backup_targets import AtOption, TargetOption, chosen
from bob.commands._cloud import tell
from bob.commands._cluster import ClusterOption
from bob.commands._operation import Options, operation
from bob.commands._tables import table
from bob.commands._vm_backups import find_backup
from bob.console import Format, OutputOption
from bob.durations import timestamp
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.backups.catalog import Backup

NameArgument = Annotated[str, typer.Argument(help="A VM, volume or image, or a backup's id.")]
SECONDS = {"off": 0, "hourly": 3600, "daily": 86400, "weekly": 7 * 86400}


class Every(enum.StrEnum):
    """How often."""

    HOURLY = "hourly"
    DAILY = "daily"
    WEEKLY = "weekly"
    OFF = "off"


def register(app: typer.Typer) -> None:
    """Add `bob backups`."""
    group = typer.Typer(
        no_args_is_help=True, help="Back up VMs and the cloud to an outside target."
    )
    for command in (schedule, run, ls, verify, drill, restore, rm, _backup_recovery.recover):
        group.command()(command)
    group.add_typer(_backup_targets.app, name="target")
    app.add_typer(group, name="backups")


def schedule(
    every: Annotated[Every, typer.Argument(help="How often.")],
    keep: Annotated[
        str, typer.Option(help="Hours, days, weeks, months and years. At first: 7d,4w,12m.")
    ] = "",
    at: Annotated[
        str, typer.Option(metavar="TIME", help="In UTC, like 'sun 23:30'. At first: 02:00.")
    ] = "",
    limit: Annotated[
        int | None, typer.Option(min=0, max=10**6, help="In MB/s; 0 for none. At first: 100.")
    ] = None,
    drills: Annotated[Every | None, typer.Option(help="Test restores. At first: weekly.")] = None,
    target: TargetOption = "",
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Have the robot back up everything regularly, starting now. Options not given stay."""
    from bob.backups import records, retention
    from bob.state.cluster_records import ClusterRecords
    from bob.state.routines import describe, parse_offset

    period = SECONDS[every]
    kept, offset = retention.parse(keep or "7d,4w,12m"), parse_offset(at or "02:00", period or 1)
    context, name = chosen(cluster, target)
    old = records.read_all(context.consul())[name]
    fields: dict[str, Any] = {
        "period": period,
        "offset": offset if at or period != old.period else old.offset,
        "keep": kept if keep else old.keep or kept,
        "limit": old.limit if limit is None else limit,
        "drill_period": SECONDS[drills or "weekly"] if drills or not old.keep else old.drill_period,
        "since": old.since if old.period else time.time(),
    }
    records.update(ClusterRecords(context.management()), name, **fields)
    kept_words = ",".join(f"{count}{unit}" for unit, count in fields["keep"].items())
    when = (
        f"run {describe(period, fields['offset'])}, keeping {kept_words}" if period else "are off"
    )
    view = {"schema": "bob/backup-schedule/1", "target": name, **fields}
    console.emit(view, output, lambda: tell(f"Backups to {name} {when}."))


@operation()
def run(target: TargetOption = "", *, options: Options) -> None:
    """Back up everything now, as the schedule does."""
    replace(options, yes=True).run("back-up", chosen(options.cluster, target)[1])


def ls(
    name: NameArgument = "",
    target: TargetOption = "",
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """List the newest backup of everything, or all backups of one name."""
    from bob.backups import decide, records

    context, target = chosen(cluster, target)
    index = records.index(context.consul(), target)
    damaged = records.read_all(context.consul())[target].damaged
    newest = sorted((each[-1] for each in index.history.values()), key=lambda b: (b.kind, b.name))
    found = decide.named(index.backups, name) if name else newest
    rows = [_row(each) | {"damaged": each.id in damaged} for each in found]
    cells = (
        (
            row["kind"], row["name"], row["time"], console.size(row["size"]),
            console.size(row["read"]),
            ", ".join(word for word in ("damaged", "frozen", "manual") if row[word]), row["id"],
        )
        for row in rows
    )  # fmt: skip
    drawn = table(("KIND", "NAME", "TIME", "SIZE", "READ", "NOTES", "ID"), cells)
    view = {"schema": "bob/backups/1", "target": target, "backups": rows}
    console.emit(
        view, output, lambda: console.out.print(drawn if rows else "There are no backups.")
    )


def _row(backup: Backup) -> dict[str, Any]:
    return backup.model_dump(exclude={"format", "parts", "scheduled"}) | {
        "time": timestamp(backup.time),
        "size": sum(each.size for each in backup.parts),
        "manual": not backup.scheduled,
    }


def _ids(name: str, target: str, options: Options) -> tuple[str, list[Backup]]:
    from bob.backups import decide, records

    context, target = chosen(options.cluster, target)
    return target, decide.named(
        records.index(context.consul(), target).backups, name
    ) if name else []


@operation()
def verify(name: NameArgument = "", target: TargetOption = "", *, options: Options) -> None:
    """Read all backups, or those of one name, and compare their checksums."""
    target, found = _ids(name, target, options)
    replace(options, yes=True).run("verify-backups", target, params={"ids": [b.id for b in found]})


@operation()
def drill(
    name: Annotated[str, typer.Argument(help="A VM. Default: the next in turn.")] = "",
    target: TargetOption = "",
    *,
    options: Options,
) -> None:
    """Restore a VM without a network, boot it, record the result, and delete it."""
    context, target = chosen(options.cluster, target)
    params = {"backup": find_backup(context, target, name, "", "vm").id} if name else {}
    replace(options, yes=True).run("drill", target, params=params)


@operation()
def restore(
    name: Annotated[str, typer.Argument(help="A detached volume, or an image.")],
    at: AtOption = "",
    new: Annotated[str, typer.Option("--as", metavar="NAME", help="Default: its old name.")] = "",
    target: TargetOption = "",
    *,
    options: Options,
) -> None:
    """Restore a volume or an image as a new volume. For a VM: bob vm restore."""
    context, target = chosen(options.cluster, target)
    backup = find_backup(context, target, name, at, "volume", "image")
    params = {"backup": backup.id, "name": new or backup.name}
    replace(options, yes=True).run("restore-volume", target, params=params)


@operation()
def rm(name: NameArgument, target: TargetOption = "", *, options: Options) -> None:
    """Delete one backup, or all backups of a name."""
    target, found = _ids(name, target, options)
    if len(subjects := {each.subject for each in found}) != 1:
        cure = f"Give one of these ids: {', '.join(sorted(subjects))}"
        raise UsageError(f"the name {name!r} is ambiguous", cure=cure)
    question = f"Delete {len(found)} backups of {found[-1].name!r}?"
    options.run("remove-backups", target, params={"ids": [b.id for b in found]}, question=question)
