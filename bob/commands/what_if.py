"""`bob what-if`: predict a failure."""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING, Annotated

import typer

from bob import console
from bob.commands._cloud import tell
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._tables import table
from bob.console import Format, OutputOption
from bob.durations import rounded, timestamp

if TYPE_CHECKING:
    from bob.whatif.predict import Prediction


def what_if(
    target: Annotated[str, typer.Argument(help="A host, a zone, a network, or HOST/NETWORK.")],
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Predict what a failure would do to VMs and services. Changes nothing."""
    from bob.whatif.facts import sense
    from bob.whatif.predict import predict

    found = predict(sense(load_context(cluster)), target)
    console.emit({"schema": "bob/what-if/1", **asdict(found)}, output, lambda: _draw(found))


def _draw(found: Prediction) -> None:
    for line in (found.summary, *found.steps):
        tell(line)
    if vms := [(v.name, v.host, v.outcome, v.to or None, v.reason) for v in found.vms]:
        console.out.print("", table(("VM", "HOST", "OUTCOME", "LIKELY TO", "NOTE"), vms))
    silent = {name: f"{s} s" for name, s in found.rehearsal.get("services", {}).items()}
    if rows := [
        (s.name, s.outcome, ", ".join(s.to) or None, s.detail, silent.get(s.name))
        for s in found.services
    ]:
        titles = "SERVICE", "OUTCOME", "LIKELY TO", "NOTE", "REHEARSED DOWNTIME"
        console.out.print("", table(titles, rows))
    if last := found.measured:
        when = f"{last.host}, {timestamp(last.at)}"
        tell(f"The last evacuation ({when}) took {rounded(last.seconds)}.")
    elif vms:
        tell("No evacuation has been timed yet. To time one: bob rehearse HOST")
