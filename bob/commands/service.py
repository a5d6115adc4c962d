"""`bob service`: the services of the catalogue, deployed or not."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer
from rich.markup import escape

from bob import console
from bob.commands._cluster import ClusterOption, ServiceArgument, catalogue_with, load_context
from bob.commands._operation import Options, operation
from bob.commands.deploy import CEPH, CLOUD, CLOUD_SERVICES, CatalogueOption, deploy
from bob.commands.scale import scale
from bob.commands.undeploy import undeploy
from bob.console import Format, OutputOption
from bob.errors import CHANGES_PENDING, BobError, UsageError

if TYPE_CHECKING:
    from bob.services.catalogue import Catalogue
    from bob.state.operator_context import Context
    from bob.state.view import ClusterView

LIST_SCHEMA = "bob/services/1"
SHOW_SCHEMA = "bob/service/1"
PLAN_SCHEMA = "bob/service-plan/1"
LOG_BYTES = 4000

app = typer.Typer(no_args_is_help=True, help="List, inspect, plan, restart and roll back services.")
app.command()(deploy)
app.command()(undeploy)
app.command()(scale)


def register(parent: typer.Typer) -> None:
    """Add `bob service …`."""
    parent.add_typer(app, name="service")


@app.command("ls")
def list_services(
    deployed: Annotated[bool, typer.Option("--deployed", help="Only deployed services.")] = False,
    catalogue: CatalogueOption = None,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """List the catalogue's services and their running instances."""
    from bob.commands._service_view import draw_list

    found = _listed(cluster, catalogue, needed=deployed)
    rows = [row for row in map(found.row, found.names) if row["deployed"] or not deployed]
    view = {"schema": LIST_SCHEMA, "cluster": found.cluster, "services": rows}
    console.emit(view, output, lambda: draw_list(rows))
    if found.trouble:
        raise found.trouble


@app.command()
def show(
    service: ServiceArgument,
    catalogue: CatalogueOption = None,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Show a service's definition and where it runs."""
    from bob.commands._service_view import draw_service

    found = _listed(cluster, catalogue)
    if service not in found.names:
        if found.trouble:
            raise found.trouble  # the service may be defined in the unreachable cluster
        found.catalogue.service(service)
    row, known = found.row(service), found.catalogue
    model = known.service(service).model_dump(mode="json") if service in known.names() else None
    view = {"schema": SHOW_SCHEMA, "cluster": found.cluster, **row, "catalogue": model}
    console.emit(view, output, lambda: draw_service(row, model))
    if found.trouble:
        raise found.trouble


@app.command()
def plan(
    services: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[SERVICE]...", help="The services, or cloud for all of a cloud. Default: all."
        ),
    ] = None,
    catalogue: CatalogueOption = None,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Show what a deployment would change, and its memory. Exits 4 if there are changes."""
    from bob.commands._service_view import draw_plans
    from bob.services.plans import plan_services
    from bob.services.release import release_of
    from bob.services.sizing import host_size

    context = load_context(cluster)
    known, seen = _look(context, catalogue)
    names = tuple(services or known.names())
    if CLOUD in names and CLOUD not in known.names():
        parts = [service.name for service in known.in_order(*CLOUD_SERVICES)]
        names = tuple(dict.fromkeys([*parts, *(name for name in names if name != CLOUD)]))
    nomad, consul, planned = context.nomad(), context.consul(), [*map(known.service, names)]
    size = host_size(lambda: seen.cluster, nomad, planned)
    release = release_of(consul) if any(service.pull for service in planned) else ""
    plans = plan_services(nomad, consul, known, names, seen, size, release)
    view = {
        "schema": PLAN_SCHEMA,
        "cluster": context.cluster,
        "services": [
            {
                "name": each.service,
                "changes": list(each.changes),
                "unplaced": list(each.unplaced),
                "memory": each.memory,
                "sized": dict(each.sized),
                "error": each.error or None,
            }
            for each in plans
        ],
    }
    console.emit(view, output, lambda: draw_plans(plans, str(size)))
    if any(each.changes or each.unplaced or each.error for each in plans):
        raise typer.Exit(CHANGES_PENDING)


@app.command()
@operation()
def restart(service: ServiceArgument, options: Options) -> None:
    """Restart the instances in turn. A pinned service gets its new configuration."""
    from bob.services import requests

    options.submit(requests.restart(service), f"Restart every instance of {service}?")


@app.command()
@operation()
def rollback(service: ServiceArgument, options: Options) -> None:
    """Roll back to the previous job, image, configuration and instance count."""
    options.run("rollback", service, question=f"Roll {service} back to its previous version?")


@app.command()
def logs(
    service: ServiceArgument,
    node: Annotated[str | None, typer.Option(metavar="NODE", help="Only this node.")] = None,
    task: Annotated[str | None, typer.Option(metavar="TASK", help="Only this task.")] = None,
    stdout: Annotated[
        bool, typer.Option("--stdout", help="Show stdout instead of stderr.")
    ] = False,
    size: Annotated[
        int, typer.Option("--bytes", min=1, help="How much of each log to show.")
    ] = LOG_BYTES,
    cluster: ClusterOption = None,
) -> None:
    """Print the end of a service's log on each node."""
    from bob.clients.nomad.jobs import STDERR, STDOUT
    from bob.services.journal import read_logs

    nomad = load_context(cluster).nomad()
    places = [
        place
        for place in nomad.rollouts.tasks(service)
        if node in (None, place.node_name) and task in (None, place.task)
    ]
    if not places:
        raise UsageError(
            f"no instance of {service} matches the filter", cure="See where it runs: bob service ls"
        )
    found = read_logs(nomad, service, places, STDOUT if stdout else STDERR, size)
    for place, text in found.items():
        console.out.print(f"[bold]{escape(place.node_name)} {escape(place.task)}[/]")
        if isinstance(text, BobError):
            console.err.print(f"[yellow]warning:[/] {escape(text.message)}")
        else:
            console.out.print(escape(text.rstrip("\n")))


def with_storage(
    tell: Callable[[str], dict[str, Any]], seen: ClusterView | None, *, known: bool = True
) -> Callable[[str], dict[str, Any]]:
    """Extend the row builder `tell` to cover Ceph, which is not a Nomad job.

    `known` is False if the cluster did not respond.
    """
    from bob.storage.listing import service_row

    return lambda name: service_row(seen, known=known) if name == CEPH else tell(name)


@dataclass(frozen=True)
class _Listed:
    """The known services, and a function that builds the `row` of each.

    `cluster` is None without a cluster. `trouble` is the error if the cluster is unreachable.
    """

    cluster: str | None
    catalogue: Catalogue
    names: tuple[str, ...]
    row: Callable[[str], dict[str, Any]]
    trouble: BobError | None = None


def _listed(cluster: str | None, folder: Path | None, *, needed: bool = False) -> _Listed:
    """List a cluster's services.

    Unless the cluster is `needed`, fall back to the local catalogue if there is no cluster or it is
    unreachable.
    """
    from bob.clients.http import Unreachable
    from bob.commands._service_view import offered, row
    from bob.state.operator_context import known_clusters

    def alone(name: str | None, trouble: BobError | None = None) -> _Listed:
        known = catalogue_with({}, folder)
        deployed = None if trouble else False
        tell = with_storage(partial(offered, known, deployed=deployed), None, known=not trouble)
        return _Listed(name, known, tuple(sorted({*known.names(), CEPH})), tell, trouble)

    if cluster is None and not needed and not known_clusters():
        console.err.print("No cluster is known here; these services are available.")
        return alone(None)
    context = load_context(cluster)
    try:
        known, seen = _look(context, folder)
        checks = context.consul().catalog.checks()
    except Unreachable as error:
        if needed:
            raise
        return alone(context.cluster, error)
    names = tuple(sorted({*known.names(), *seen.services, CEPH}))
    tell: Callable[[str], dict[str, Any]] = partial(row, known, seen, checks)
    if CEPH not in {*known.names(), *seen.services}:
        tell = with_storage(tell, seen)
    return _Listed(context.cluster, known, names, tell)


def _look(context: Context, folder: Path | None) -> tuple[Catalogue, ClusterView]:
    """Return the catalogue and a cluster view limited to mgmt, the network that services use."""
    from bob.state.cluster_records import sense
    from inventory import NetworkName

    view = sense({NetworkName.MGMT: context.consul()}, context.nomad())
    return catalogue_with(view.catalogue, folder), view
