"""`bob rotate`: new gossip keys, certificates, tokens or CAs."""

from __future__ import annotations

import enum
from typing import Annotated

import typer

from bob import console
from bob.commands._cluster import load_context
from bob.commands._operation import Options, operation
from bob.commands._watch import ROTATE_CA
from bob.errors import UsageError


class What(enum.StrEnum):
    """What can be rotated."""

    GOSSIP = "gossip"
    CERTIFICATES = "certificates"
    TOKENS = "tokens"
    CA = "ca"


@operation(cluster_first=True)
def rotate(
    what: Annotated[What, typer.Argument(help="What to rotate.")],
    *,
    options: Options,
    prepare: Annotated[
        bool, typer.Option("--prepare", help="With ca: create and trust new CAs, but use the old.")
    ] = False,
) -> None:
    """Rotate gossip keys, certificates, tokens or the CAs of a running cluster."""
    from bob.state.operator_refresh import refresh
    from bob.upkeep.rotation.tokens import take_old_away

    if what is What.CA:
        _rotate_cas(options, prepare=prepare)
        return
    if prepare:
        raise UsageError("--prepare applies only to ca", cure="Leave it out.")
    question = f"Rotate the {what.value} of the whole cluster?"
    options.run("rotate", what.value, question=question)
    context = refresh(load_context(options.cluster))
    if what is What.TOKENS:
        take_old_away(context)


def _rotate_cas(options: Options, *, prepare: bool) -> None:
    from bob.services.tls.endpoint import ca_file

    context = load_context(options.cluster)
    question = "Each step restarts the agents and the services' instances in turn. Continue?"
    options.run(ROTATE_CA, context.cluster, params={"prepare": prepare}, question=question)
    ca_file(context.consul(), context.folder)
    console.err.print(
        "Next: give outside clients the output of bob certificate ca, then run: bob rotate ca"
        if prepare
        else "Next: take a new backup, and remove the old CA from outside clients."
    )
