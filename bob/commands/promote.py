"""`bob promote`: turn a client into a server."""

from __future__ import annotations

from typing import Annotated

import typer

from bob.commands._operation import Options, operation


@operation(cluster_first=True)
def promote(
    node: Annotated[str, typer.Argument(help="The node to promote.")],
    options: Options,
) -> None:
    """Promote a node to a Consul and Nomad server."""
    options.run("promote", node, question=f"Promote {node} to a server?")
