"""`bob backups`: backups of the whole cloud, kept outside it."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console, units
from bob.commands import _backup_offsite, _backup_recovery, _backup_targets
from bob.commands._backup_schedule import Every as Every
from bob.commands._backup_schedule import schedule
from bob.commands._backup_targets import AtOption, TargetOption, chosen
from bob.commands._cluster import ClusterOption
from bob.commands._operation import Options, operation
from bob.commands._tables import table
from bob.commands._vm_backups import find_backup
from bob.console import Format, OutputOption
from bob.durations import timestamp

if TYPE_CHECKING:
    from bob.backups.catalog import Backup

NameArgument = Annotated[str, typer.Argument(help="A VM, volume or image, or a backup's id.")]
NOTES = {"damaged": "damaged", "frozen": "frozen", "manual": "manual", "excluded": "lacks a volume"}


def register(app: typer.Typer) -> None:
    """Add `bob backups`."""
    group = typer.Typer(
        no_args_is_help=True, help="Back up VMs and the cloud to an outside target."
    )
    own = schedule, run, ls, verify, repair, drill, restore, rm
    for command in (*own, _backup_offsite.prune, _backup_recovery.recover, _backup_offsite.import_):
        group.command(command.__name__.rstrip("_"))(command)
    group.add_typer(_backup_targets.app, name="target")
    app.add_typer(group, name="backups")


@operation()
def run(
    target: TargetOption = "",
    expiring: Annotated[
        bool, typer.Option("--expiring", help="Let --keep expire it, like a scheduled run.")
    ] = False,
    *,
    options: Options,
) -> None:
    """Back up everything now; these backups stay until bob backups rm. A copy catches up."""
    from bob.backups import records, requests

    context, target = chosen(options.cluster, target)
    is_copy = bool(records.read_all(context.consul())[target].copy_of)
    request = requests.back_up_all(target, is_copy=is_copy, expiring=expiring)
    replace(options, yes=True).submit(request)


def ls(
    name: NameArgument = "",
    target: TargetOption = "",
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """List the newest backup of everything, or all backups of one name."""
    from bob.backups import decide, inside, records
    from bob.state.routines import in_zone

    context, target = chosen(cluster, target)
    index = records.index(context.consul(), target)
    status = records.read_all(context.consul())[target]
    newest = sorted((each[-1] for each in index.history.values()), key=lambda b: (b.kind, b.name))
    found = decide.named(index.backups, name) if name else newest
    rows = [_row(each) | {"damaged": each.id in status.damaged} for each in found]
    cells = (
        (
            row["kind"],
            row["name"],
            in_zone(backup.time, status.zone),
            units.binary(row["size"]),
            units.binary(row["read"]),
            ", ".join(note for key, note in NOTES.items() if row[key]),
            row["id"],
        )
        for backup, row in zip(found, rows, strict=True)
    )
    drawn = table(("KIND", "NAME", "TIME", "SIZE", "READ", "NOTES", "ID"), cells)
    missing = inside.not_backed_up(context.consul())
    view = {"schema": "bob/backups/1", "target": target, "backups": rows, "not_backed_up": missing}

    def draw() -> None:
        console.out.print(drawn if rows else "There are no backups.")
        if missing and not name:
            console.out.print(f"Not backed up: {', '.join(missing)}.")

    console.emit(view, output, draw)


def _row(backup: Backup) -> dict[str, Any]:
    hidden = {"format", "parts", "scheduled", "run", "drill", "repositories"}
    return backup.model_dump(exclude=hidden) | {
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
    from bob.backups import requests

    target, found = _ids(name, target, options)
    replace(options, yes=True).submit(requests.verify(target, found))


@operation()
def drill(
    name: Annotated[str, typer.Argument(help="A VM. Default: the next in turn.")] = "",
    target: TargetOption = "",
    *,
    options: Options,
) -> None:
    """Restore a VM without a network, boot it, record the result, and delete it."""
    from bob.backups import requests

    context, target = chosen(options.cluster, target)
    backup = find_backup(context, target, name, "", "vm") if name else None
    replace(options, yes=True).submit(requests.drill(target, backup))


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
    from bob.backups.decide import restore_request

    context, target = chosen(options.cluster, target)
    backup = find_backup(context, target, name, at, "volume", "image")
    replace(options, yes=True).submit(restore_request(target, backup, {}, name, new))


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
