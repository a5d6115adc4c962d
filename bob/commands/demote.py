"""`bob demote`: turn a server into a client, promoting a replacement if needed."""

from __future__ import annotations

from typing import Annotated

import typer

from bob.commands._cluster import load_context
from bob.commands._operation import Options, operation


@operation(cluster_first=True)
def demote(
    node: Annotated[str, typer.Argument(help="The server to demote.")],
    by: Annotated[
        str,
        typer.Option(metavar="NODE", help="The node that replaces it. Default: the robot chooses."),
    ] = "",
    *,
    options: Options,
) -> None:
    """Demote a server to a client, promoting another node first if needed."""
    from bob.members.servers.judge import substitute
    from bob.state.cluster_records import sense

    context = load_context(options.cluster)
    view = sense({net: context.consul(net) for net in context.networks}, context.nomad())
    new = by or substitute(view, node)
    kind, params = ("replace-server", {"by": new}) if new else ("demote", {})
    instead = f" and promote {new} in its place" if new else ""
    options.run(kind, node, params=params, question=f"Demote {node} to a client{instead}?")
