"""`bob shutdown`: shut down and power off the whole site."""

from __future__ import annotations

from typing import Annotated

import typer

from bob import console
from bob.commands._cluster import ClusterOption, load_context
from bob.console import Format, OutputOption, YesOption
from bob.durations import parse_seconds


def shutdown(
    grace: Annotated[
        str, typer.Option(metavar="DURATION", help="How long guests may take to shut down.")
    ] = "3m",
    cluster: ClusterOption = None,
    yes: YesOption = False,
    output: OutputOption = Format.TEXT,
) -> None:
    """Shut down all guests and services cleanly, and power the hosts off.

    When the hosts boot, everything comes back, with the VMs that were running.
    """
    from bob.commands._operation import record
    from bob.commands._watch import watch
    from bob.operations.record import Request
    from bob.operations.watch import failure

    params, context = {"grace": parse_seconds(grace, "--grace", "1h")}, load_context(cluster)
    question = f"Shut down all VMs and hosts of {context.cluster}?"
    made = record(context, Request("shutdown", context.cluster, params), yes=yes, question=question)
    assert not isinstance(made, str)  # noqa: S101 - there is always something to do
    operation = watch(context.consul(), made.operation.id, through="off")
    if error := failure(operation):
        raise error
    view = {
        "schema": "bob/shutdown/1",
        "cluster": context.cluster,
        "operation": operation.id,
        "warnings": [each for step in operation.steps for each in step.warnings],
    }
    line = "The hosts are powering off. Once they are off, switch them on, or run: bob startup"
    console.emit(view, output, lambda: console.out.print(line))
