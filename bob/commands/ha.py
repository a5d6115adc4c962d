"""`bob ha`: inspect and control compute HA, which recovers VMs from host and network failures."""

from __future__ import annotations

from typing import Annotated

import typer

from bob import console
from bob.commands._cluster import ClusterOption
from bob.commands._ha_login import nova
from bob.commands._ha_requests import HostArgument, fence, look_at, pause, resume, unfence
from bob.console import Format, OutputOption

MATRIX_SCHEMA = "bob/ha-matrix/1"
HISTORY_SCHEMA = "bob/ha-history/1"
RECENT = 20

app = typer.Typer(no_args_is_help=True, help="Inspect compute HA; fence and unfence hosts.")


def register(parent: typer.Typer) -> None:
    """Add `bob ha …`."""
    parent.add_typer(app, name="ha")


@app.command()
def status(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """Show the state of every compute host. Exits 9 if degraded."""
    from bob.commands._ha_status import show

    show(cluster, output)


@app.command()
def explain(
    host: HostArgument, cluster: ClusterOption = None, output: OutputOption = Format.TEXT
) -> None:
    """Show what compute HA observes and decides about a host, and what it waits for."""
    from bob.commands._ha_explain import LISTEN_SECONDS, chain, draw_chain, listen
    from bob.upkeep.compute_ha.state import look

    context, state = look_at(cluster)
    state.known(host)
    with console.err.status("collecting heartbeats"):
        networks = {network.value: context.consul(network) for network in context.networks}
        voices = listen(networks, host, LISTEN_SECONDS)
    view = chain(host, look(context.consul()), voices)
    console.emit(view, output, lambda: draw_chain(view))


app.command()(fence)
app.command()(unfence)
app.command()(pause)
app.command()(resume)
app.command()(nova)


@app.command("matrix")
def show_matrix(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """Print the action for each combination of failed networks."""
    from computeha.config import matrix

    context, state = look_at(cluster)
    found = matrix(state.networks, state.settings.matrix)
    rows = {" ".join(row): action.value for row, action in found.rows.items()}
    view = {
        "schema": MATRIX_SCHEMA,
        "cluster": context.cluster,
        "networks": list(state.networks),
        "default": not state.settings.matrix,
        "matrix": rows,
    }
    lines = [f"    {row}: {action}" for row, action in rows.items()]
    text = "\n".join(["compute_ha:", f"  matrix:  # {', '.join(state.networks)}", *lines])
    console.emit(view, output, lambda: console.out.print(text, markup=False))


@app.command()
def history(
    host: Annotated[
        str | None,
        typer.Argument(metavar="[HOST]", help="Only this host, which may have been removed."),
    ] = None,
    limit: Annotated[int, typer.Option(min=1, help="How many of the latest entries.")] = RECENT,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """List past fencing and evacuation events, oldest first."""
    from bob.commands._ha_explain import draw_events, event

    context, state = look_at(cluster)
    events = [event(each) for each in state.history if host in (None, each.node)][-limit:]
    view = {"schema": HISTORY_SCHEMA, "cluster": context.cluster, "events": events}
    console.emit(view, output, lambda: draw_events(events))
