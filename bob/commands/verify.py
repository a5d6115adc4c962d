"""`bob verify`: an acceptance test of the hardware and the site's settings."""

from __future__ import annotations

from collections import Counter
from contextlib import closing
from dataclasses import asdict
from functools import partial
from typing import TYPE_CHECKING, Annotated

import typer
from rich.markup import escape

from bob import console
from bob.commands._cloud import connect, spinner
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._tables import printable
from bob.console import Format, OutputOption
from bob.errors import Degraded, Unfinished, UsageError
from bob.verify.model import Check, Result, Status

if TYPE_CHECKING:
    from bob.operations.record import Request
    from bob.state.operator_context import Context

SCHEMA = "bob/verify/1"
COLOURS = {Status.PASS: "green", Status.FAIL: "red", Status.SKIP: "yellow"}


def verify(
    only: Annotated[list[Check] | None, typer.Option(help="Run only this check.")] = None,
    host: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="Check only these hosts.")
    ] = None,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Test the hosts, networks, BMCs, alerts and backups. Exits 9 if a check fails.

    It boots one small VM, sends a test alert, and leaves nothing behind. It touches no other VM.
    """
    from bob.clients.ssh import make_fleet
    from bob.verify.run import Verification

    context = load_context(cluster)
    inventory = context.inventory()
    names = [node.name for node in inventory.nodes]
    if unknown := [name for name in host or () if name not in names]:
        raise UsageError(f"there is no node {unknown[0]!r}", cure=f"Available: {', '.join(names)}.")
    results = []
    with closing(make_fleet(inventory, context.folder)) as fleet, spinner() as say:
        verification = Verification(
            context,
            inventory,
            fleet,
            list(dict.fromkeys(host or names)),
            only or list(Check),
            partial(connect, context, writes=True, say=say),
            partial(_follow, context),
            say,
        )
        with closing(verification.results()) as found:
            for result in found:
                results.append(result)
                if output is Format.TEXT:
                    _draw(result)
    counts = Counter(each.status for each in results)
    view = {"schema": SCHEMA, "cluster": context.cluster, "results": list(map(asdict, results))}
    summary = f"{counts[Status.PASS]} passed, {counts[Status.FAIL]} failed, {counts[Status.SKIP]}"
    console.emit(view, output, lambda: console.out.print(f"{summary} skipped."))
    if failed := [f"{e.check} {e.subject}".strip() for e in results if e.status is Status.FAIL]:
        raise Degraded(f"failed: {', '.join(failed)}", cure="Fix these, then run it again.")


def _follow(context: Context, request: Request) -> None:
    """Follow an operation, even after a first Ctrl-C, so that its result can be cleaned up."""
    from bob.commands._operation import follow

    try:
        follow(context, request)
    except Unfinished:
        console.err.print("Finishing this step, to clean up after it. Ctrl-C again leaves at once.")
        follow(context, request)
        raise Unfinished("the test was interrupted") from None


def _draw(result: Result) -> None:
    text = f"{result.check:<9}  {': '.join(filter(None, (result.subject, result.detail)))}"
    status = f"[{COLOURS[result.status]}]{result.status.upper()}[/]"
    console.out.print(f"{status}  {escape(printable(text))}")
    if result.fix:
        console.out.print(f"{'':17}fix: {escape(printable(result.fix))}")
