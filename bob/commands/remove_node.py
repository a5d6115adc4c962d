"""`bob remove-node`: permanently remove a live or dead node."""

from __future__ import annotations

from dataclasses import replace
from typing import Annotated

import typer

from bob import console
from bob.commands._operation import Options, operation


@operation()
def remove_node(
    node: Annotated[str, typer.Argument(help="The node; it may be dead.")],
    deadline: Annotated[
        str,
        typer.Option(
            metavar="TIME", help="The drain deadline; instances left are stopped: 90s, 10m, 1h."
        ),
    ] = "10m",
    *,
    options: Options,
) -> None:
    """Drain a node, wipe its host and remove it from the cluster.

    A server is replaced first. A dead host is removed without being wiped.
    """
    from bob.durations import parse_seconds
    from bob.members.removal.local import forget_here
    from bob.state.operator_context import Context

    known = Context.load(options.cluster)
    params = {"deadline": parse_seconds(deadline)}
    question = f"Remove {node} from {known.cluster} for good, and wipe its host?"
    replace(options, cluster=known.cluster).run(
        "remove-node", node, params=params, question=question
    )
    forget_here(known, node)
    console.err.print(f"Also remove {node} from your inventory file.")
