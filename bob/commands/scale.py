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
    up_to: Annotated[
        int | None,
        typer.Option(metavar="N", min=1, help="Add instances up to this while requests queue."),
    ] = None,
    *,
    options: Options,
) -> None:
    """Set the number of instances of a service, one per node."""
    from bob.services import requests

    request = requests.scale(service, parse_count(count), up_to)
    options.submit(
        request, f"Run {f'{count} to {up_to}' if up_to else count} instances of {service}?"
    )


def parse_count(text: str) -> int | Literal["auto"]:
    """Parse an instance count or "auto". Raises `UsageError`."""

    if text == "auto":
        return "auto"
    if not text.isdecimal():
        raise UsageError(f"{text!r} is not a number of instances", cure="Use 1, 2, 3, … or auto.")
    return int(text)
