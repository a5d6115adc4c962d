"""`bob undeploy`: stop a service and remove it from the desired state."""

from __future__ import annotations

from typing import Annotated

import typer

from bob.commands._operation import Options, operation


@operation()
def undeploy(
    service: Annotated[str, typer.Argument(help="A deployed service.")],
    options: Options,
) -> None:
    """Stop a service. Its dependencies and parameters stay."""
    options.run("undeploy", service, question=f"Undeploy {service}?")
