"""`bob backups target`, and helpers that read a target's credentials and recovery key."""

from __future__ import annotations

import os
import sys
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console, paths
from bob.commands._cloud import tell
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._operation import Options, operation
from bob.commands._passphrase import ask_secret
from bob.commands._tables import table
from bob.console import Format, OutputOption
from bob.durations import timestamp
from bob.errors import UsageError
from sidecars.runtime.files import write_durably

if TYPE_CHECKING:
    from bob.backups.target import Target
    from bob.state.operator_context import Context

MOST_BYTES, SHORTEST_KEY = 65536, 20
APPEND_ONLY = "The server is append-only. Remove expired backups there with bob backups prune."
REST_PASSWORD = "RESTIC_REST_PASSWORD"  # noqa: S105 - a variable's name
TargetOption = Annotated[
    str, typer.Option("--target", metavar="NAME", help="The backup target, if there are several.")
]
AtOption = Annotated[
    str,
    typer.Option(
        metavar="TIME",
        help="Like '2026-01-31 14:30', 2d, or a backup's id. Default zone: the schedule's.",
    ),
]
UrlArgument = Annotated[
    str,
    typer.Argument(
        help="/DIRECTORY, sftp://USER@HOST/DIRECTORY, rest://USER@HOST/PATH or s3://HOST/BUCKET."
    ),
]
KeyFileOption = Annotated[
    Path | None,
    typer.Option(metavar="FILE", help="The recovery key's file. Default: the terminal."),
]
SftpKeyOption = Annotated[
    Path | None, typer.Option(metavar="FILE", help="An SSH key for SFTP, without a passphrase.")
]
CaOption = Annotated[
    Path | None, typer.Option(metavar="FILE", help="The CA of an S3 or REST server.")
]

app = typer.Typer(no_args_is_help=True, help="Where backups go.")


def chosen(cluster: str | None, target: str) -> tuple[Context, str]:
    """Return the cluster's context and the name of the selected backup target."""
    from bob.backups import records

    context = load_context(cluster)
    return context, records.chosen(context.consul(), target)


def text_of(file: Path) -> str:
    """Read a small text file, such as a key or certificate. Raises `UsageError`."""
    try:
        with file.open(encoding="utf-8-sig") as source:
            text = source.read(MOST_BYTES)
    except (OSError, UnicodeError) as error:
        reason = getattr(error, "strerror", "it is not UTF-8 text")
        raise UsageError(f"cannot read {file}: {reason}") from None
    if len(text) == MOST_BYTES or "\0" in text:
        raise UsageError(f"{file} is not a key or a certificate", cure="Check the path.")
    return text.strip()


def login(url: str, sftp_key: Path | None, ca: Path | None) -> Target:
    """Build a target with its credentials but no recovery key. Raises `UsageError`."""
    from bob.backups.target import Target, checked_url
    from bob.machine.programs import attempt

    url = checked_url(url)
    if url.startswith("sftp:"):
        if not sftp_key or attempt("ssh-keygen", "-y", "-P", "", "-f", str(sftp_key)).code:
            raise UsageError(
                "SFTP needs --sftp-key: a private key without a passphrase, with mode 0600",
                cure="Make one for this purpose: ssh-keygen -t ed25519 -N '' -f backup-login",
            )
        return Target(url=url, ssh_key=text_of(sftp_key) + "\n")
    if url.startswith("/"):
        return Target(url=url)
    trust = text_of(ca) if ca else ""
    if url.startswith("rest"):
        if not (password := os.environ.get(REST_PASSWORD)):
            raise UsageError("a REST server needs a password", cure=f"Set {REST_PASSWORD}.")
        return Target(url=url, secret_key=password, ca=trust)
    names = "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_DEFAULT_REGION"
    user, secret, region = (os.environ.get(each, "") for each in names)
    if not (user and secret):
        raise UsageError("S3 needs credentials", cure=f"Set {names[0]} and {names[1]}.")
    return Target(url=url, access_key=user, secret_key=secret, region=region, ca=trust)


def keyed(target: Target, file: Path | None) -> Target:
    """Add the recovery key of an existing target, from `file` or the terminal."""
    key = text_of(file) if file else ask_secret("Recovery key", twice=False).strip()
    if not key:
        raise UsageError("the recovery key is empty", cure="Type it, or give --key-file FILE.")
    return target.model_copy(update={"key": key})


def recovery_key(file: Path | None, url: str) -> str:
    """Read the recovery key from `file`, or generate one and have the operator store it.

    Raises `UsageError`.
    """
    from bob.backups.target import new_key
    from bob.provision.host_report import CLAIM_FILE

    if file and file.exists():
        if len(key := text_of(file)) < SHORTEST_KEY or "\n" in key:
            cure = "Name a new file, and Bob writes a key to it."
            raise UsageError(
                f"{file} is not one line of {SHORTEST_KEY} or more characters", cure=cure
            )
        return key
    key = new_key()
    if file:
        inside = any(file.resolve().is_relative_to(each) for each in (paths.state_dir(), url))
        if inside or Path(CLAIM_FILE).exists():
            cure = "Choose a place outside the cluster and the target, or leave out --key-file."
            raise UsageError(f"{file} is no safe place for the recovery key", cure=cure)
        try:
            write_durably(file, f"{key}\n", 0o600)
        except OSError as error:
            raise UsageError(f"cannot write {file}: {error.strerror}") from None
        console.err.print(f"The recovery key is in {file}. Keep a copy off site.", markup=False)
        return key
    if not sys.stdin.isatty():
        raise UsageError(
            "there is no terminal to show the recovery key", cure="Add --key-file FILE."
        )
    console.err.print(
        f"The recovery key is shown only now. Without it, no backup survives this cluster.\n\n"
        f"    [bold]{key}[/]\n\nStore it outside this cloud: in a password manager, or on paper."
    )
    while (
        typer.prompt("Enter it from where you stored it", hide_input=True, err=True).strip() != key
    ):
        console.err.print("That is not the key.")
    return key


@app.command()
@operation()
def add(
    name: Annotated[str, typer.Argument(help="A name for it.")],
    url: UrlArgument,
    key_file: KeyFileOption = None,
    sftp_key: SftpKeyOption = None,
    ca: CaOption = None,
    copy_of: Annotated[
        str, typer.Option(metavar="NAME", help="It gets copies of that target, with the same key.")
    ] = "",
    read_only: Annotated[
        bool, typer.Option("--read-only", help="Only restore from it, like another cloud's target.")
    ] = False,
    *,
    options: Options,
) -> None:
    """Add a target. A --key-file that does not exist gets a new recovery key."""
    from bob.backups import records, requests
    from bob.backups.target import check_name, read
    from bob.keys import BACKUP_TARGETS

    check_name(name)
    if copy_of and (read_only or key_file):
        raise UsageError("--copy-of cannot be combined with --read-only or --key-file")
    target, context = login(url, sftp_key, ca), load_context(options.cluster)

    def store() -> None:
        if read_only:
            key = keyed(target, key_file).key
        else:
            key = (
                read(context.management(), copy_of).key
                if copy_of
                else recovery_key(key_file, target.url)
            )
        whole = target.model_copy(update={"key": key})
        context.management().kv.put(BACKUP_TARGETS + name, whole.model_dump_json())

    request = requests.add_target(name, target.url, copy_of, read_only=read_only)
    replace(options, yes=True).submit(request, prepare=store)
    if target.scheme.startswith("rest") and not read_only:
        is_safe = records.read_all(context.consul())[name].append_only
        console.err.print(APPEND_ONLY if is_safe else "The server is not append-only.")
    if not copy_of:
        step = f"import {name}" if read_only else f"schedule daily --target {name}"
        console.err.print(f"Next: bob backups {step}")


@app.command()
@operation()
def refresh(name: Annotated[str, typer.Argument(help="The target.")], *, options: Options) -> None:
    """List a target's backups again, after another cloud or bob backups prune has changed them."""
    replace(options, yes=True).run("refresh-backups", chosen(options.cluster, name)[1])


@app.command()
def ls(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """List the targets with their schedules, last backups and last drills."""
    from bob.backups import records
    from bob.state.routines import describe

    rows: list[dict[str, Any]] = [
        {
            "name": name,
            "url": each.url,
            "keep": each.keep,
            "errors": each.errors,
            "schedule": describe(each.period, each.offset, each.zone) if each.period else None,
            "last_complete": timestamp(each.complete) if each.complete else None,
            "drill": each.drill and each.drill.model_dump(),
            "excluded": each.excluded,
            "failed_drills": sorted(each.failed_drills.values()),
            "policies": [f"{p.name}: {p.described(each.zone)}" for p in each.policies.values()],
            **each.model_dump(include={"copy_of", "read_only", "append_only", "repositories"}),
        }
        for name, each in records.read_all(load_context(cluster).consul()).items()
    ]

    def draw() -> None:
        cells = ([row[key] for key in ("name", "url", "schedule", "last_complete")] for row in rows)
        console.out.print(table(("NAME", "URL", "SCHEDULE", "LAST COMPLETE"), cells))
        for row in rows:
            modes = f"a copy of {row['copy_of']}", "read-only", "append-only"
            for key, mode in zip(("copy_of", "read_only", "append_only"), modes, strict=True):
                if row[key]:
                    tell(f"{row['name']}: {mode}")
            for policy in row["policies"]:
                tell(f"{row['name']}: {policy}")
            if drill := row["drill"]:
                result = f"{drill['name']} booted after {drill['seconds']:.0f} s, {drill['proof']}"
                tell(f"{row['name']}: drill of {timestamp(drill['time'])}: {result}")
            for failed in row["failed_drills"]:
                tell(f"{row['name']}: failed drill of {failed}")
            if row["excluded"]:
                tell(f"{row['name']}: not backed up: {', '.join(row['excluded'])}")
            for work, error in row["errors"].items():
                tell(f"{row['name']}: the last {work} failed: {error}")

    console.emit({"schema": "bob/backup-targets/1", "targets": rows}, output, draw)


@app.command()
@operation()
def rm(name: Annotated[str, typer.Argument(help="The target.")], *, options: Options) -> None:
    """Stop using a target. Its backups stay, and open only with the recovery key."""
    from bob.backups import requests

    question = f"Forget {name} and its recovery key? Its backups stay."
    options.submit(requests.remove_target(chosen(options.cluster, name)[1]), question)
