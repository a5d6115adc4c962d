"""`bob recover-quorum`: recover from the permanent loss of a majority of the servers."""

from __future__ import annotations

from typing import TYPE_CHECKING

from bob import console
from bob.commands._cluster import ClusterOption
from bob.commands._operation import AcceptOption
from bob.console import Format, OutputOption, YesOption

if TYPE_CHECKING:
    from bob.upkeep.recover.survey import Survey

SCHEMA = "bob/recover-quorum/1"


def recover_quorum(
    cluster: ClusterOption = None,
    accept: AcceptOption = None,
    yes: YesOption = False,
    output: OutputOption = Format.TEXT,
) -> None:
    """Recover from quorum loss with the surviving servers, by SSH.

    Use it only if the lost servers will never return. The robot then promotes other nodes.
    """
    from bob.commands.init import StepProgress
    from bob.state.operator_context import Context
    from bob.upkeep.recover.run import recover

    context = Context.load(cluster)

    def ask(survey: Survey) -> None:
        left, gone = ", ".join(survey.survivors), ", ".join(survey.lost)
        console.err.print(f"surviving: {left}; lost: {gone}")
        console.confirm(f"Make {left} the only servers, and drop {gone} for good?", yes=yes)

    with StepProgress() as progress:
        operation = recover(context, progress, accept or (), ask)
    view: dict[str, object] = {"schema": SCHEMA, "cluster": context.cluster, "operation": None}
    text = "Every quorum has a leader; nothing to do."
    if operation:
        view["operation"] = operation.model_dump(mode="json")
        servers = ", ".join(operation.params["survivors"])
        leads = "leads" if len(operation.params["survivors"]) == 1 else "lead"
        text = f"{servers} {leads} again. The robot promotes other nodes to servers: bob op ls"
    console.emit(view, output, lambda: console.out.print(text))
