"""Reads passphrases and secrets, never from the command line, which other users can see."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Annotated

import typer

from bob.errors import UsageError

VARIABLE = "BOB_PASSPHRASE_FILE"
SHORTEST = 8

PassphraseOption = Annotated[
    Path | None,
    typer.Option(
        "--passphrase-file",
        envvar=VARIABLE,
        help="A file with the passphrase or key. Default: a prompt.",
        dir_okay=False,
    ),
]


def passphrase(file: Path | None, *, twice: bool) -> bytes:
    """Read the passphrase from `file` or a prompt, confirmed if `twice`. Raises `UsageError`."""
    if file is not None:
        try:
            found = file.read_bytes().rstrip(b"\r\n")
        except OSError as error:
            raise UsageError(f"cannot read {file}: {error.strerror}") from error
        where = str(file)
    elif sys.stdin.isatty():
        found = str(
            typer.prompt("Passphrase", hide_input=True, confirmation_prompt=twice, err=True)
        ).encode()
        where = "the passphrase"
    else:
        raise UsageError(
            "cannot prompt for a passphrase: there is no terminal",
            cure="Give it with --passphrase-file FILE.",
        )
    if len(found) < SHORTEST:
        raise UsageError(
            f"{where} is too short: {len(found)} bytes",
            cure=f"Use {SHORTEST} or more; the backup holds every secret of the cluster.",
        )
    return found


def ask_secret(name: str, *, twice: bool = True) -> str:
    """Prompt for a secret, or read it from the next line of stdin if there is no terminal."""
    if sys.stdin.isatty():
        text: str = typer.prompt(name, hide_input=True, confirmation_prompt=twice, err=True)
        return text
    return sys.stdin.readline().rstrip("\r\n")
