"""Shared helpers that select the cluster, load inventories and build the service catalogue.

Services are built in, come from the operator's directory, or are stored in the cluster.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from pathlib import Path
from shlex import quote
from typing import TYPE_CHECKING, Annotated

import typer

from bob import console
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.clients.consul import Consul
    from bob.services.catalogue import Catalogue, Service
    from bob.state.operator_context import Context
    from inventory import Cluster, InventoryError, Violation

ClusterOption = Annotated[
    str | None,
    typer.Option(
        "--cluster",
        envvar="BOB_CLUSTER",
        metavar="NAME",
        help="The cluster. Default: the one initialised last.",
    ),
]
ServiceArgument = Annotated[str, typer.Argument(metavar="SERVICE", help="The name of the service.")]
FileOption = Annotated[
    Path, typer.Option("--file", "-f", help="The inventory file.", show_default=True)
]
DEFAULT_FILE = Path("cluster.yaml")


def load_context(cluster: str | None) -> Context:
    """Load and refresh the workstation's context for a cluster. Raises `UsageError`."""
    from bob.state.operator_context import Context
    from bob.state.operator_refresh import refresh

    return refresh(Context.load(cluster))


def catalogue_of(consul: Consul | None, folder: Path | None = None) -> Catalogue:
    """Return the built-in services plus those in `folder` or, without one, in the cluster.

    If `consul` is None, only local definitions are used.
    """
    from bob.state.cluster_records import stored_catalogue

    return catalogue_with(stored_catalogue(consul) if consul and folder is None else {}, folder)


def openstack_environment(context: Context) -> dict[str, str]:
    """Return the `OS_*` variables for the cluster's OpenStack. Raises `UsageError` without one."""
    from bob.services.openstack import environment

    consul = context.consul()
    return environment(catalogue_of(consul), consul, context.nomad().variables, context.folder)


def catalogue_with(stored: Mapping[str, str], folder: Path | None) -> Catalogue:
    """Return the built-in services plus those in `folder` or, without one, in `stored`."""
    from bob.services.catalogue import own_catalogue
    from bob.services.catalogue.catalogue import with_folder

    own = own_catalogue()
    return with_folder(own, folder) if folder else own.extended(stored)


def find_service(cluster: str | None, name: str) -> tuple[Context, Catalogue, Service]:
    """Look up a service, and return it with its context and catalogue. Raises `UsageError`."""
    context = load_context(cluster)
    catalogue = catalogue_of(context.consul())
    return context, catalogue, catalogue.service(name)


def brought_along(
    consul: Consul, services: Iterable[Service], folder: Path | None
) -> Mapping[str, object]:
    """Return the files of the services in `folder` that differ from the cluster's copies.

    Raises `UsageError` if they are too large.
    """
    from bob.services.catalogue.catalogue import texts
    from bob.services.operations.deploy import refuse_large
    from bob.state.cluster_records import stored_catalogue

    if folder is None:
        return {}
    kept = stored_catalogue(consul)
    found = {s.name: texts(folder, s.name) for s in services if (folder / s.name).is_dir()}
    brought = {
        name: files
        for name, files in found.items()
        if files != {path: text for path, text in kept.items() if path.startswith(f"{name}/")}
    }
    refuse_large(brought, kept)
    return brought


def load_cluster(path: Path) -> Cluster:
    """Load an inventory file. Raises a `UsageError` that lists every violation."""
    from inventory.loading import load
    from inventory.names import InventoryError

    try:
        loaded = load(path)
    except InventoryError as error:
        raise refusal(path, error) from error
    print_warnings(loaded.warnings)
    return loaded.cluster


def refusal(path: Path, error: InventoryError) -> UsageError:
    """Build the usage error for an invalid inventory."""
    lines = "\n".join(f"  {violation}" for violation in error.violations)
    return UsageError(
        f"the inventory {path} cannot be used:\n{lines}",
        cure=f"Fix these lines, then run `bob inventory check -f {quote(str(path))}`. `bob "
        "inventory example` prints a valid file.",
    )


def print_warnings(warnings: Iterable[Violation]) -> None:
    """Print inventory warnings on stderr, collapsing identical messages into one line."""
    from rich.markup import escape

    told = tuple(warnings)
    places = Counter(warning.message for warning in told)
    for warning in told:
        if count := places.pop(warning.message, 0):
            more = f" (and {count - 1} more like it)" if count > 1 else ""
            console.err.print(f"[yellow]warning:[/] {escape(f'{warning}{more}')}")
