"""`bob scale`: set a service's instance count."""

from __future__ import annotations

from typing import Annotated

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
    params = {"count": parse_count(count)}
    options.run("scale", service, params=params, question=f"Run {count} instances of {service}?")


def parse_count(text: str) -> int | str:
    """Parse an instance count or "auto". Raises `UsageError`."""
    from bob.services.operations.scale import AUTO

    if text == AUTO:
        return AUTO
    if not text.isdecimal():
        raise UsageError(f"{text!r} is not a number of instances", cure="Use 1, 2, 3, … or auto.")
    return int(text)
