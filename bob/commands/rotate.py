"""`bob rotate`: new gossip keys, certificates or tokens."""

from __future__ import annotations

import enum
from typing import Annotated

import typer

from bob.commands._cluster import load_context
from bob.commands._operation import Options, operation


class What(enum.StrEnum):
    """What can be rotated."""

    GOSSIP = "gossip"
    CERTIFICATES = "certificates"
    TOKENS = "tokens"


@operation(cluster_first=True)
def rotate(
    what: Annotated[What, typer.Argument(help="What to rotate.")],
    options: Options,
) -> None:
    """Rotate gossip keys, certificates or tokens without downtime."""
    from bob.state.operator_refresh import refresh
    from bob.upkeep.rotation.tokens import take_old_away

    question = f"Rotate the {what.value} of the whole cluster?"
    options.run("rotate", what.value, question=question)
    context = refresh(load_context(options.cluster))
    if what is What.TOKENS:
        take_old_away(context)
