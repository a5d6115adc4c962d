"""The commands of `bob tunnel` for the page of all sites."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console, units
from bob.commands._cloud import tell, warn
from bob.commands._cluster import ClusterOption, catalogue_of, load_context
from bob.commands._passphrase import ask_secret
from bob.commands._tables import table
from bob.commands._tunnel_end import FOLDER, FolderOption, ManagerOption, end_of
from bob.console import Format, OutputOption
from bob.errors import Degraded

if TYPE_CHECKING:
    from bob.clients.consul import Consul
    from tunnel.ssh import Manager

ManagerArgument = Annotated[
    str,
    typer.Argument(metavar="[MANAGER]", help="As in `bob tunnel status`. Default: the only one."),
]


def _manager(cluster: str | None, label: str) -> tuple[Consul, Manager]:
    from bob.tunnels.cluster import Managers

    context = load_context(cluster)
    managers = Managers(catalogue_of(context.consul()), context.nomad().variables)
    return context.management(), managers.find(label)


def share(manager: ManagerArgument = "", cluster: ClusterOption = None) -> None:
    """Open this cluster's console to a manager's tunnel, and print a new read-only token."""
    from bob.actions import audit, direct
    from bob.tunnels import sharing

    consul, found = _manager(cluster, manager)
    with audit.recording(consul, direct.entry(f"Share with {found.label}", "bob tunnel share")):
        url, secret = sharing.share(consul, found.label, found.invitation.public)
    typer.echo(secret)
    following = f"On the manager, paste this token into: bob tunnel token {found.invitation.name}"
    console.err.print(f"The console is at {url}\n{following}", markup=False)


def unshare(manager: ManagerArgument = "", cluster: ClusterOption = None) -> None:
    """Revoke a manager's token, and close the console to its tunnel."""
    from bob.actions import audit, direct
    from bob.tunnels import sharing

    consul, found = _manager(cluster, manager)
    with audit.recording(consul, direct.entry(f"Revoke {found.label}", "bob tunnel unshare")):
        sharing.revoke(consul, found.label)
    tell(f"{found.label} can no longer read this cluster or reach its console.")


def token(
    name: Annotated[str, typer.Argument(metavar="NAME", help="A cluster of this manager.")],
    remove: Annotated[
        bool, typer.Option("--remove", help="Forget its token and its data.")
    ] = False,
    folder: FolderOption = FOLDER,
    cluster: ManagerOption = None,
) -> None:
    """Put a cluster on this manager's page. Prompts for the token from `bob tunnel share`."""
    from bob.tunnels import sites

    end = end_of(folder, cluster)
    sites.set_token(end, name, None if remove else ask_secret("Token", twice=False).strip())
    tell(f"{name} is no longer read." if remove else f"{name} is on the page: bob tunnel ui")


def ui(folder: FolderOption = FOLDER, cluster: ManagerOption = None) -> None:
    """Print a login link for the page of all sites, valid for ten minutes."""
    from bob.tunnels import sites

    typer.echo(sites.link(end_of(folder, cluster)))


def sites(
    words: Annotated[
        list[str] | None, typer.Argument(metavar="[WORD]...", help="Search all sites for VMs.")
    ] = None,
    folder: FolderOption = FOLDER,
    cluster: ManagerOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Show all sites of this manager, or search their VMs. Exits 9 if one is stale or unhealthy."""
    from bob.tunnels.sites import read
    from tunnel.sites.model import NOT_SHARED

    view = read(end_of(folder, cluster), " ".join(words or ()))
    if words:
        keys = "name", "site", "state", "address", "project", "host"
        drawn = table([*map(str.upper, keys)], ([vm[key] for key in keys] for vm in view["vms"]))
    else:
        titles = "SITE", "HEALTH", "ALERTS", "VMS", "MEMORY", "STORAGE", "VERSIONS", "THIS MONTH"
        drawn = table(titles, map(_cells, view["sites"]))
    console.emit({"schema": "bob/sites/1", **view}, output, lambda: console.out.print(drawn))
    if view["more"]:
        warn("more VMs match; add a word")
    if bad := next((e for e in view["sites"] if e["level"] not in ("ok", NOT_SHARED)), None):
        detail = bad["error"] or bad["headline"] or "it has not been read yet"
        raise Degraded(f"{bad['name']}: {detail}", cure="In that cluster: bob doctor")


def _cells(site: dict[str, Any]) -> list[object]:
    shares = (
        f"{site[f'{key}_used'] / site[key]:.0%} of {units.binary(site[key])}"
        if site[key] and site[f"{key}_used"] is not None
        else None
        for key in ("memory", "storage")
    )
    cost = None if site["cost"] is None else f"{site['cost']:.2f} {site['currency']}"
    versions = ", ".join(site["versions"])
    return [site["name"], site["level"], len(site["alerts"]), site["vms"], *shares, versions, cost]


COMMANDS = share, unshare, token, ui, sites
