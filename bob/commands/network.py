"""`bob network`: VLANs for virtual machines."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands import _network_services
from bob.commands._cloud import login
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._vm_network import parse_network
from bob.console import Format, OutputOption, YesOption

if TYPE_CHECKING:
    from bob.cloud.networks import Network

SCHEMA = "bob/network/1"

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The name of the network.")]

app = typer.Typer(
    no_args_is_help=True, help="Manage VM networks on your own VLANs, and trace traffic."
)


def register(parent: typer.Typer) -> None:
    """Add `bob network …`."""
    parent.add_typer(app, name="network")


@app.command()
def add(
    name: NameArgument,
    vlan: Annotated[int, typer.Option(metavar="ID", help="The VLAN id, tagged on the VMs' NIC.")],
    subnet: Annotated[str, typer.Option(metavar="CIDR", help="The subnet, like 192.168.20.0/24.")],
    pool: Annotated[
        str | None,
        typer.Option("--range", metavar="FIRST-LAST", help="The address range that Bob assigns."),
    ] = None,
    dhcp: Annotated[
        bool, typer.Option("--dhcp", help="Your own DHCP server assigns the addresses.")
    ] = False,
    gateway: Annotated[
        str | None,
        typer.Option(metavar="ADDRESS", help="The gateway, or none. Default: the first address."),
    ] = None,
    dns: Annotated[
        list[str] | None, typer.Option(metavar="ADDRESS", help="A DNS server. Default: the hosts'.")
    ] = None,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Add a VLAN network. Your switch must carry the VLAN to every host."""
    from bob.cloud import networks
    from bob.cloud.connection import connected
    from bob.services.tls.endpoint import shared_address
    from bob.state.cluster_records import ClusterRecords

    wanted = parse_network(name, vlan, subnet, pool, dhcp=dhcp, gateway=gateway, dns=dns or ())
    context = load_context(cluster)
    consul = context.consul()
    inventory, hosts = ClusterRecords(consul).cluster(), networks.compute_hosts(consul)
    with connected(login(context)) as cloud:
        made = networks.add(cloud, wanted, inventory, hosts, shared_address(consul))
    view = {"schema": SCHEMA, "networks": [_row(made, networks.default([made], inventory))]}
    text = f"{name} is VLAN {vlan}, {wanted.subnet}. Next: bob launch --network {name}"
    console.emit(view, output, lambda: console.out.print(text, markup=False))


@app.command()
def ls(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """List the networks."""
    from bob.cloud import networks
    from bob.cloud.connection import connected
    from bob.state.cluster_records import ClusterRecords

    context = load_context(cluster)
    with connected(login(context)) as cloud:
        found = networks.listed(cloud)
    default = networks.default(found, ClusterRecords(context.consul()).cluster())
    rows = [_row(each, default) for each in found]
    console.emit({"schema": SCHEMA, "networks": rows}, output, lambda: _draw(rows))


@app.command()
def rm(name: NameArgument, cluster: ClusterOption = None, yes: YesOption = False) -> None:
    """Remove an unused network."""
    from bob.cloud import networks
    from bob.cloud.connection import connected
    from bob.state.cluster_records import ClusterRecords

    context = load_context(cluster)
    inventory = ClusterRecords(context.consul()).cluster()
    with connected(login(context)) as cloud:
        found = networks.choose(cloud, inventory, name)
        networks.refuse_removal(cloud, found, inventory)
        console.confirm(f"Remove the network {found.name}?", yes=yes)
        networks.remove(cloud, found)
    console.out.print(f"{found.name} removed.", markup=False)


app.command()(_network_services.trace)
app.command()(_network_services.quota)


def _row(network: Network, default: Network | None) -> dict[str, Any]:
    return {
        "name": network.name,
        "id": network.id,
        "vlan": network.vlan,
        "subnet": str(network.subnet) if network.subnet else None,
        "ranges": [str(each) for each in network.ranges],
        "gateway": str(network.gateway) if network.gateway else None,
        "dhcp": network.site_dhcp,
        "default": network is default,
    }


def _draw(rows: list[dict[str, Any]]) -> None:
    from rich.markup import escape

    table = console.table("name", "vlan", "subnet", "addresses", "gateway")
    for row in rows:
        table.add_row(
            escape(row["name"]) + " (default)" * row["default"],
            str(row["vlan"] or "untagged"),
            row["subnet"] or "-",
            "your DHCP server" if row["dhcp"] else ", ".join(row["ranges"]),
            row["gateway"] or "-",
        )
    console.out.print(table)
