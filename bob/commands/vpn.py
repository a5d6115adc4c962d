"""`bob vpn`: IPsec to other sites, and WireGuard for laptops."""

from __future__ import annotations

from contextlib import ExitStack
from dataclasses import asdict, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from bob import console
from bob.commands._cloud import CloudOption, tell
from bob.commands._passphrase import ask_secret
from bob.commands._project_services import ProjectOption, RouterOption, changing, reading
from bob.commands._tables import table
from bob.console import Format, OutputOption, YesOption
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.project_services.tenant import Tenant

Site = Annotated[str, typer.Argument(metavar="NAME", help="The other site.")]
Device = Annotated[str, typer.Argument(metavar="DEVICE", help="Like laptop.")]

app = typer.Typer(
    no_args_is_help=True, help="Connect laptops and other sites to a project's network."
)


def register(parent: typer.Typer) -> None:
    """Add `bob vpn`."""
    parent.add_typer(app, name="vpn")


@app.command()
def config(
    name: Device,
    file: Annotated[Path | None, typer.Option("--file", "-f", help="Default: DEVICE.conf.")] = None,
    user: Annotated[str, typer.Option(metavar="NAME", help="For the operator: its user.")] = "",
    router: RouterOption = "",
    project: ProjectOption = "",
    cluster: CloudOption = None,
) -> None:
    """Write a WireGuard configuration. It works while its user is in the project."""
    from bob.identity import accounts
    from bob.project_services.vpn import devices
    from bob.projects.users import Handout

    Handout(file := file or Path(devices.file_name(name)), "", {}).check()
    with (
        changing(cluster, project, "add-device", name=name, user=user, router=router) as (
            _,
            tenant,
        ),
        ExitStack() as undo,
    ):
        if user and _only(tenant):
            raise UsageError("only the operator can add a device for someone else")
        owner = (
            accounts.find(tenant.api, user).id if user else tenant.api.token.document["user"]["id"]
        )
        file.touch(0o600, exist_ok=False)
        undo.callback(file.unlink)
        file.write_text(devices.add(tenant, owner, name, router))
        undo.pop_all()
    tell(f"Import {file} into WireGuard, or run: wg-quick up {file.absolute()}")


@app.command()
def revoke(
    name: Device, project: ProjectOption = "", cluster: CloudOption = None, yes: YesOption = False
) -> None:
    """Revoke a device, by its name or id."""
    from bob.project_services.vpn import devices

    with changing(cluster, project, "revoke-device", name=name, yes=yes) as (_, tenant):
        devices.revoke(tenant, _only(tenant), name)
    tell(f"{name} loses access within seconds.")


@app.command()
def connect(
    name: Site,
    peer: Annotated[str, typer.Option(metavar="ADDRESS", help="Its IPsec gateway.")],
    subnets: Annotated[list[str], typer.Option(metavar="CIDR,...", help="The subnets behind it.")],
    peer_id: Annotated[str, typer.Option(metavar="ID", help="Default: its address.")] = "",
    router: RouterOption = "",
    project: ProjectOption = "",
    cluster: CloudOption = None,
) -> None:
    """Connect another site by IPsec. Prompts for the pre-shared key, or reads a line from stdin."""
    secret, remote = ask_secret("Pre-shared key"), ",".join(subnets)
    with changing(
        cluster,
        project,
        "connect-site",
        name=name,
        peer=peer,
        subnets=remote,
        secret=secret,
        peer_id=peer_id,
        router=router,
    ) as (action, tenant):
        action.run(replace(tenant, say=tell))


@app.command()
def disconnect(
    name: Site, project: ProjectOption = "", cluster: CloudOption = None, yes: YesOption = False
) -> None:
    """Remove the connection to a site."""
    with changing(cluster, project, "disconnect-site", name=name, yes=yes) as (action, tenant):
        action.run(tenant)
    tell(f"{name} disconnected.")


@app.command()
def ls(
    project: ProjectOption = "", cluster: CloudOption = None, output: OutputOption = Format.TEXT
) -> None:
    """List the sites and the devices. A member sees only their own devices."""
    from bob.identity import accounts
    from bob.project_services.vpn import devices, sites

    with reading(cluster, project, "vpn") as (tenant, names):
        links, own = sites.listed(tenant), devices.listed(tenant.api, tenant.project, _only(tenant))
        users = {} if _only(tenant) else {k: e.name for k, e in accounts.known(tenant.api).items()}

    def draw() -> None:
        rows = [
            (
                e.name,
                names.get(e.project),
                e.state,
                e.address,
                " ".join(e.subnets),
                e.peer,
                " ".join(e.peer_subnets),
            )
            for e in links
        ]
        titles = "SITE", "PROJECT", "STATE", "THIS END", "SUBNETS", "PEER", "ITS SUBNETS"
        console.out.print(table(titles, rows) if rows else "No site is connected.")
        cells = [
            (e.name, names.get(e.project), users.get(e.user), e.error or e.address) for e in own
        ]
        console.out.print(
            table(("DEVICE", "PROJECT", "USER", "ADDRESS"), cells)
            if cells
            else "There are no devices."
        )

    view = {"schema": "bob/vpn/1", "sites": [*map(asdict, links)], "devices": [*map(asdict, own)]}
    console.emit(view, output, draw)


def _only(tenant: Tenant) -> str:
    """Return the id of the user to whose devices this login is limited, or "" for an admin."""
    token = tenant.api.token.document
    return (
        "" if any(each["name"] == "admin" for each in token["roles"]) else str(token["user"]["id"])
    )
