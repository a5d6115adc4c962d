"""`bob backups import` and `prune`: commands for the backups of a cloud at another site."""

from __future__ import annotations

import time
from typing import Annotated

import typer

from bob import console
from bob.commands import _backup_targets as targets
from bob.commands._cloud import tell
from bob.commands._cluster import load_context
from bob.commands._operation import Options, operation
from bob.console import Format, OutputOption, YesOption
from bob.durations import parse_at, parse_seconds
from bob.errors import Temporary, UsageError

Names = list[str] | None


@operation()
def import_(
    target: Annotated[str, typer.Argument(help="A target that was added with --read-only.")],
    at: Annotated[str, typer.Option(metavar="TIME", help="Like '2026-01-31 14:30' or 2d.")] = "",
    project: Annotated[Names, typer.Option(metavar="NAME", help="Default: all projects.")] = None,
    network: Annotated[
        Names,
        typer.Option(metavar="OLD=NEW", help="Put the VMs of a network on one of this cloud."),
    ] = None,
    first: Annotated[Names, typer.Option(metavar="NAME", help="Restore this VM first.")] = None,
    skip: Annotated[Names, typer.Option(metavar="NAME", help="Leave out a VM or volume.")] = None,
    *,
    options: Options,
) -> None:
    """Restore another cloud's projects, networks, VMs and volumes here. A rerun continues."""
    from bob.backups import records

    pairs = [each.partition("=") for each in network or ()]
    networks = {old: new for old, _, new in pairs if old and new}
    if len(networks) != len(pairs):
        raise UsageError("--network takes OLD=NEW, once for each network", cure="Like: lan=office")
    consul = load_context(options.cluster).consul()
    zone = records.read_all(consul)[records.chosen(consul, target)].zone
    params = {
        "until": parse_at(at, time.time(), zone) if at else 0,
        "networks": networks,
        "projects": project or [],
        "first": first or [],
        "skip": skip or [],
    }
    question = f"Create the VMs of {target} here? They keep their MAC addresses."
    options.run("import-backups", target, params=params, question=question)


def prune(
    url: targets.UrlArgument,
    keep: Annotated[str, typer.Option(help="Hours, days, weeks, months and years.")] = "7d,4w,12m",
    protect: Annotated[
        str, typer.Option(metavar="TIME", help="Delete nothing that is younger than this.")
    ] = "30d",
    keep_deleted: Annotated[
        str, typer.Option(metavar="TIME", help="For what is deleted, like 90d. Default: forever.")
    ] = "",
    remove: Annotated[
        Names,
        typer.Option("--rm", metavar="NAME", help="Instead, delete this name's or id's backups."),
    ] = None,
    repair: Annotated[
        bool, typer.Option("--repair", help="Instead, read all backups and delete damaged ones.")
    ] = False,
    key_file: targets.KeyFileOption = None,
    sftp_key: targets.SftpKeyOption = None,
    ca: targets.CaOption = None,
    yes: YesOption = False,
    output: OutputOption = Format.TEXT,
) -> None:
    """Remove expired backups from an append-only target. Run it on the backup server."""
    from bob.backups import decide, offsite, removal, retention

    now, kept = time.time(), retention.parse(keep)
    until = now - parse_seconds(protect, "--protect", "36500d")
    deleted = now - parse_seconds(keep_deleted, "--keep-deleted", "36500d") if keep_deleted else 0.0
    if repair and remove:
        raise UsageError("--repair cannot be combined with --rm")
    with offsite.opened(targets.keyed(targets.login(url, sftp_key, ca), key_file)) as target:
        known = list(target.index.backups())
        if repair:
            console.confirm("Delete the backups that are damaged?", yes=yes)
            offsite.repair(target)
        elif remove:
            ids = {each.id for each in decide.to_remove(known, remove, whole_runs=False)}
            console.confirm(f"Delete {len(ids)} backups?", yes=yes)
            removal.remove(target, ids)
        else:
            rules = offsite.rules(target, kept, until, deleted)
            expired = offsite.expired(target, rules)
            console.confirm(
                f"Delete {len(expired)} of {len(known)} backups?", yes=yes or not expired
            )
            if removal.expire(target, rules) < len(expired):
                raise Temporary("a backup has locked the repository", cure="Try again later.")
        gone = {each.id for each in known} - {each.id for each in target.index.backups()}
    view = {
        "schema": "bob/backups-prune/1",
        "removed": sorted(gone),
        "kept": len(known) - len(gone),
    }
    console.emit(view, output, lambda: tell(f"Deleted {len(gone)} of {len(known)} backups."))
