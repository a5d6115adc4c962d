"""`bob vm backup` and `bob vm restore`."""

from __future__ import annotations

import time
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from bob import console, units
from bob.commands._backup_targets import AtOption, TargetOption, chosen
from bob.commands._cloud import connect, spinner, tell, vm_of
from bob.commands._operation import Options, follow, operation
from bob.commands._tables import table
from bob.commands._vm_options import NameArgument
from bob.console import Format
from bob.durations import timestamp
from bob.errors import Temporary, UsageError

if TYPE_CHECKING:
    from bob.backups.catalog import Backup
    from bob.state.operator_context import Context


def find_backup(context: Context, target: str, name: str, at: str, *kinds: str) -> Backup:
    """Find the backup of `name` as of `at`, among the given kinds. Raises `UsageError`."""
    from bob.backups import decide, records

    known = decide.named(records.index(context.consul(), target).backups, name)
    if not (fitting := [each for each in known if each.kind in kinds]):
        cure = "Use bob vm restore, bob k8s restore, or for volumes and images bob backups restore."
        raise UsageError(f"{name!r} is of the kind {known[-1].kind}", cure=cure)
    zone = records.read_all(context.consul())[target].zone
    return decide.choose(fitting, name, at, time.time(), zone)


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
    from bob.actions import direct
    from bob.actions.model import command
    from bob.backups.requests import back_up_vm

    with vm_of(options.cluster, name, writes=False) as (session, server):
        if exclude is not None:
            words = command("vm", "backup", name, exclude=exclude, include=not exclude)
            with direct.logged(session, f"Set scheduled backups: {server.name}", words, server):
                session.cloud.compute.set_server_metadata(server, backup="off" if exclude else "on")
            line = f"Scheduled backups {'exclude' if exclude else 'include'} {server.name}."
            view = {"schema": "bob/vm-backup/1", "id": server.id, "excluded": exclude}
            console.emit(view, options.output, lambda: tell(line))
            return
    if session.context is None:
        raise UsageError("only the operator can back up VMs", cure="Use: bob vm snapshot")
    _, target = chosen(options.cluster, target)
    line = command("vm", "backup", name, target=target)
    entry = direct.entry(f"Back up {server.name}", line, vm=server.id)
    replace(options, yes=True).submit(back_up_vm(target, server.id), audited=entry)


@operation()
def restore(
    name: NameArgument,
    at: AtOption = "",
    new: Annotated[str, typer.Option("--as", metavar="NEW", help="Restore as a new VM.")] = "",
    disk: Annotated[
        str, typer.Option(metavar="NAME", help="Only this disk, like vdb. --as makes it a volume.")
    ] = "",
    listed: Annotated[
        str, typer.Option("--ls", metavar="PATH", help="Only list this directory.")
    ] = "",
    file: Annotated[
        str, typer.Option(metavar="PATH", help="Only download this file or directory.")
    ] = "",
    to: Annotated[Path, typer.Option(metavar="DIR", help="Where --file goes.")] = Path(),
    target: TargetOption = "",
    *,
    options: Options,
) -> None:
    """Restore a VM from a backup: over its disks, as a new VM, one disk, or single files."""
    from bob.actions import direct
    from bob.actions.backups import describe_restore
    from bob.backups import decide
    from bob.vms.machines import servers

    if (file or listed) and (new or disk or options.detach or (file and listed)):
        raise UsageError(
            "--file and --ls cannot be combined with each other, --as, --disk or --detach"
        )
    context, target = chosen(options.cluster, target)
    found = find_backup(context, target, name, at, "vm")
    when = timestamp(found.time)
    if listed:
        _list(context, target, found, listed, options.output)
        return
    if file:
        place = _download(context, target, found, file, to)
        view = {"schema": "bob/vm-restore/1", "backup": found.id, "file": str(place)}
        console.emit(view, options.output, lambda: tell(f"{place} is {file} as of {when}."))
        return
    with connect(context, writes=True) as session:
        existing = {each.id: each.name for each in servers(session.cloud, details=False)}
    request = decide.restore_request(target, found, existing, name, new, disk)
    what = f"the disk {disk}" if disk else "the disks"
    now = existing.get(found.subject)
    question = f"Replace {what} of {now!r}, discarding all that it wrote there since {when}?"
    options = options if "in_place" in request.params else replace(options, yes=True)
    entry = direct.entry(*describe_restore(found, target, new, disk), found.project, found.subject)
    options.submit(request, question, audited=entry)


def _open(context: Context, target: str, backup: Backup) -> tuple[list[str], bool]:
    """Open a backup for file access on a server, unless it is already open.

    Returns the SSH command for that server, and whether this call opened the backup.
    """
    from bob.backups import files
    from bob.backups.requests import open_files

    server, ssh = files.server(context)
    if is_closed := files.ask(ssh, "devices", backup) is None:
        follow(context, open_files(target, backup, server))
    return ssh, is_closed


def _list(context: Context, target: str, backup: Backup, path: str, output: Format) -> None:
    from bob.backups import files

    files.split(path)
    if not (found := files.ask(_open(context, target, backup)[0], "list", backup, path)):
        raise Temporary("the backup has just been closed", cure="Try again.")
    rows = (
        (each["kind"], units.binary(each["size"]), repr(each["name"])[1:-1])
        for each in found["entries"]
    )

    def draw() -> None:
        console.out.print(table(("KIND", "SIZE", "NAME"), rows))
        tell(
            f"{found['more']} more are not shown. " * bool(found["more"])
            + f"File systems: {', '.join(found['devices'])}"
        )

    console.emit({"schema": "bob/backup-files/1", "backup": backup.id, **found}, output, draw)


def _download(context: Context, target: str, backup: Backup, file: str, to: Path) -> Path:
    from bob.backups import files

    place = files.destination(file, to)
    ssh, was_closed = _open(context, target, backup)
    try:
        with spinner() as say:
            files.download(ssh, backup, file, place, lambda n: say(console.progress(file, n, 0)))
    finally:
        if was_closed:
            files.ask(ssh, "close", backup)
    return place


COMMANDS = backup, restore
