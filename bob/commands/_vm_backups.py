"""`bob vm backup` and `bob vm restore`."""

from __future__ import annotations

import time
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands._backup_targets import AtOption, TargetOption, chosen
from bob.commands._cloud import connect, spinner, tell, vm_of
from bob.commands._operation import Options, follow, operation
from bob.commands._vm_options import NameArgument
from bob.durations import timestamp
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.backups.catalog import Backup
    from bob.state.operator_context import Context


def find_backup(context: Context, target: str, name: str, at: str, *kinds: str) -> Backup:
    """Raises `UsageError`."""
    from bob.backups import decide, records

    known = decide.named(records.index(context.consul(), target).backups, name)
    if not (fitting := [each for each in known if each.kind in kinds]):
        cure = "Use bob vm restore for VMs, and bob backups restore for volumes and images."
        raise UsageError(f"{name!r} is of the kind {known[-1].kind}", cure=cure)
    return decide.choose(fitting, name, at, time.time())


@operation()
def backup(
    name: NameArgument,
    exclude: Annotated[
        bool | None,
        typer.Option("--exclude/--include", help="Instead, change whether schedules cover it."),
    ] = None,
    target: TargetOption = "",
    *,
    options: Options,
) -> None:
    """Back up a VM now. This backup stays until bob backups rm."""
    with vm_of(options.cluster, name, writes=False) as (session, server):
        if exclude is not None:
            session.cloud.compute.set_server_metadata(server, backup="off" if exclude else "on")
            line = f"Scheduled backups {'exclude' if exclude else 'include'} {server.name}."
            view = {"schema": "bob/vm-backup/1", "id": server.id, "excluded": exclude}
            console.emit(view, options.output, lambda: tell(line))
            return
    if session.context is None:
        raise UsageError("only the operator can back up VMs", cure="Use: bob vm snapshot")
    _, target = chosen(options.cluster, target)
    replace(options, yes=True).run("back-up", target, params={"vm": server.id})


@operation()
def restore(
    name: NameArgument,
    at: AtOption = "",
    new: Annotated[str, typer.Option("--as", metavar="NEW", help="Restore as a new VM.")] = "",
    file: Annotated[
        str, typer.Option(metavar="PATH", help="Only download this file or directory.")
    ] = "",
    to: Annotated[Path, typer.Option(metavar="DIR", help="Where --file goes.")] = Path(),
    target: TargetOption = "",
    *,
    options: Options,
) -> None:
    """Restore a VM from a backup: over its disks, as a new VM, or single files."""
    from bob.backups import decide
    from bob.cloud.machines import servers

    if file and (new or options.detach):
        raise UsageError("--file cannot be combined with --as or --detach")
    context, target = chosen(options.cluster, target)
    found = find_backup(context, target, name, at, "vm")
    params: dict[str, Any] = {"backup": found.id, "subject": found.subject}
    when = timestamp(found.time)
    if file:
        place = _download(context, target, params, file, to)
        view = {"schema": "bob/vm-restore/1", "backup": found.id, "file": str(place)}
        console.emit(view, options.output, lambda: tell(f"{place} is {file} as of {when}."))
        return
    with connect(context, writes=True) as session:
        existing = {each.id: each.name for each in servers(session.cloud, details=False)}
    params = decide.restoring(found, existing, name, new)
    now = existing.get(found.subject)
    question = f"Replace the disks of {now!r}, discarding all that it wrote since {when}?"
    options = options if "in_place" in params else replace(options, yes=True)
    options.run("restore-vm", target, params=params, question=question)


def _download(context: Context, target: str, params: dict[str, Any], file: str, to: Path) -> Path:
    from bob.backups import files
    from bob.operations.record import Request

    place = files.destination(file, to)
    server, ssh = files.server(context)
    made = follow(context, Request("restore-vm", target, params | {"files": server}))
    with spinner() as say:
        say("mounting the disks")
        files.extract(ssh, str(made), file, place, lambda n: say(console.progress(file, n, 0)))
    return place


COMMANDS = backup, restore
