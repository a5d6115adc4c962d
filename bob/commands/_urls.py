"""Command-line arguments for URLs that may contain secrets."""

from __future__ import annotations

import getpass
import sys
from typing import Annotated

import typer

from bob.errors import UsageError

HELP = "With -, it is read from stdin, which keeps secrets out of the shell's history."
UrlArgument = Annotated[str | None, typer.Argument(metavar="URL", help=HELP)]
OffOption = Annotated[bool, typer.Option("--off", help="Turn it off.")]


def read_url(given: str) -> str:
    """Return the argument or, if it is "-", a line from stdin."""
    if given != "-":
        return given
    return (getpass.getpass("URL: ") if sys.stdin.isatty() else sys.stdin.readline(8192)).strip()


def webhook_url(given: str | None, off: bool) -> str:
    """Return a validated HTTP URL, or "" for `--off`."""
    from bob.monitoring import webhooks

    if (given is not None) == off:
        raise UsageError("give either a URL or --off", cure="See --help.")
    if given is None:
        return ""
    webhooks.check(url := read_url(given))
    return url
