"""`bob scale`: set a service's instance count."""

from __future__ import annotations

from typing import Annotated, Literal

import typer

from bob.commands._operation import Options, operation
from bob.errors import UsageError


@operation()
def scale(
    service: Annotated[str, typer.Argument(help="A deployed service.")],
    count: Annotated[
        str,
        typer.Argument(
            metavar="N", help="The number of instances, or `auto` for the catalogue's rule."
        ),
    ],
    options: Options,
) -> None:
    """Set the number of instances of a service, one per node."""
    from bob.services import requests

    request = requests.scale(service, parse_count(count))
    options.submit(request, f"Run {count} instances of {service}?")


def parse_count(text: str) -> int | Literal["auto"]:
    """Parse an instance count or "auto". Raises `UsageError`."""

    if text == "auto":
        return "auto"
    if not text.isdecimal():
        raise UsageError(f"{text!r} is not a number of instances", cure="Use 1, 2, 3, … or auto.")
    return int(text)
