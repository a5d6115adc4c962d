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
from bob.commands._cloud import tell, warn
from bob.commands._cluster import ClusterOption
from bob.commands._operation import Options, operation
from bob.commands._tables import table
from bob.commands._vm_backups import find_backup
from bob.console import Format, OutputOption
from bob.durations import timestamp

if TYPE_CHECKING:
    from bob.backups.catalog import Backup

NameArgument = Annotated[str, typer.Argument(help="A VM, volume or image, or a backup's id.")]
SECONDS = {"off": 0, "hourly": 3600, "daily": 86400, "weekly": 7 * 86400}
NOTES = {"damaged": "damaged", "frozen": "frozen", "manual": "manual", "excluded": "lacks a volume"}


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
    for command in (schedule, run, ls, verify, repair, drill, restore, rm):
        group.command()(command)
    group.command()(_backup_recovery.recover)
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
    drill_vms: Annotated[
        int | None, typer.Option(min=1, max=1000, help="VMs per drill. At first: 1.")
    ] = None,
    keep_deleted: Annotated[
        str, typer.Option(metavar="TIME", help="For what is deleted, like 90d. At first: forever.")
    ] = "",
    target: TargetOption = "",
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Have the robot back up everything regularly, starting now. Options not given stay."""
    from bob.backups import records
    from bob.backups.schedule import Change, changed
    from bob.state.cluster_records import ClusterRecords
    from bob.state.routines import HOUR, describe

    period, drill_period = SECONDS[every], SECONDS[drills] if drills else None
    change = Change(period, keep, at, limit, drill_period, drill_vms, keep_deleted)
    changed(records.Status(), change, 0.0)  # refuses bad input without a cluster
    context, name = chosen(cluster, target)
    fields = changed(records.read_all(context.consul())[name], change, time.time())
    if period == HOUR and "h" not in fields["keep"]:
        warn("--keep has no hours, so only the first and the newest backup of a day stay")
    records.update(ClusterRecords(context.management()), name, **fields)
    kept_words = ",".join(f"{count}{unit}" for unit, count in fields["keep"].items())
    when = (
        f"run {describe(period, fields['offset'])}, keeping {kept_words}" if period else "are off"
    )
    view = {"schema": "bob/backup-schedule/1", "target": name, **fields}
    console.emit(view, output, lambda: tell(f"Backups to {name} {when}."))


@operation()
def run(
    target: TargetOption = "",
    expiring: Annotated[
        bool, typer.Option("--expiring", help="Let --keep expire it, like a scheduled run.")
    ] = False,
    *,
    options: Options,
) -> None:
    """Back up everything now. These backups stay until bob backups rm."""
    params = {} if expiring else {"manual": True}
    replace(options, yes=True).run("back-up", chosen(options.cluster, target)[1], params=params)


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
            ", ".join(note for key, note in NOTES.items() if row[key]), row["id"],
        )
        for row in rows
    )  # fmt: skip
    drawn = table(("KIND", "NAME", "TIME", "SIZE", "READ", "NOTES", "ID"), cells)
    view = {"schema": "bob/backups/1", "target": target, "backups": rows}
    console.emit(
        view, output, lambda: console.out.print(drawn if rows else "There are no backups.")
    )


def _row(backup: Backup) -> dict[str, Any]:
    return backup.model_dump(exclude={"format", "parts", "scheduled", "run", "drill"}) | {
        "excluded": [each.source for each in backup.excluded],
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
def rm(
    names: Annotated[
        list[str], typer.Argument(metavar="NAME...", help="VMs, volumes, images, or backups' ids.")
    ],
    target: TargetOption = "",
    whole_run: Annotated[
        bool, typer.Option("--run", help="With ids: also the other backups of the same runs.")
    ] = False,
    *,
    options: Options,
) -> None:
    """Delete single backups, or all backups of a name."""
    from bob.backups import decide, records

    context, target = chosen(options.cluster, target)
    known = records.index(context.consul(), target).backups
    found = decide.to_remove(known, names, whole_runs=whole_run)
    of = sorted({repr(each.name) for each in found})
    more = f" and {len(of) - 5} more" * (len(of) > 5)
    question = f"Delete {len(found)} backups of {', '.join(of[:5])}{more}?"
    options.run("remove-backups", target, params={"ids": [b.id for b in found]}, question=question)


@operation()
def repair(target: TargetOption = "", *, options: Options) -> None:
    """Make a damaged target usable. This deletes the marked backups that are still damaged."""
    from bob.backups import records

    context, target = chosen(options.cluster, target)
    ids = list(records.read_all(context.consul())[target].damaged)
    question = f"Read {len(ids)} marked backups again, and delete those that are still damaged?"
    options = options if ids else replace(options, yes=True)
    options.run("repair-backups", target, params={"ids": ids}, question=question)
