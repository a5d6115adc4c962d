"""`bob vm open`, `close`, `nic` and `label`."""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands._actions import build, show
from bob.commands._cloud import CloudOption, tell, vm_of
from bob.commands._vm_options import NameArgument
from bob.console import Format, OutputOption, YesOption
from bob.vms import values

if TYPE_CHECKING:
    from bob.vms.session import Session

PortsArgument = Annotated[
    list[str], typer.Argument(metavar="PORT...", help="Like 443, 53/udp, 8000-8100 or ping.")
]
FromOption = Annotated[
    list[str] | None, typer.Option("--from", metavar="NETWORK", help="Default: any.")
]

app = typer.Typer(no_args_is_help=True, help="List, add and remove a VM's NICs.")


def open_(
    name: NameArgument,
    ports: PortsArgument,
    sources: FromOption = None,
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Open ports in a VM's firewall."""
    from bob.actions.vm_settings import OpenPorts
    from bob.vms.firewall import open_ports

    _change(
        cluster,
        name,
        OpenPorts,
        open_ports,
        output,
        ports=",".join(ports),
        source=",".join(sources or ()),
    )


def close(
    name: NameArgument,
    ports: PortsArgument,
    sources: FromOption = None,
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Close ports in a VM's firewall. Security groups that Bob did not create stay."""
    from bob.actions.vm_settings import ClosePorts
    from bob.vms.firewall import close_ports

    _change(
        cluster,
        name,
        ClosePorts,
        close_ports,
        output,
        ports=",".join(ports),
        source=",".join(sources or ()),
    )


@app.command()
def ls(name: NameArgument, cluster: CloudOption = None, output: OutputOption = Format.TEXT) -> None:
    """List a VM's NICs with their open ports."""
    with vm_of(cluster, name, writes=False) as (session, server):
        _show(session, server, output)


@app.command()
def add(
    name: NameArgument,
    network: Annotated[str, typer.Argument(help="Default: the project's own.")] = "",
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Add a NIC, with the VM's firewall rules. The guest has to configure it."""
    from bob.actions.vm_settings import AddNic
    from bob.vms import plugging

    _change(cluster, name, AddNic, plugging.add, output, network=network)


@app.command()
def rm(
    name: NameArgument,
    mac: Annotated[str, typer.Argument(help="Its MAC address.")],
    yes: YesOption = False,
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Remove a NIC, and release its addresses."""
    from bob.actions.vm_settings import RemoveNic
    from bob.vms import plugging

    console.confirm(f"Remove the NIC {mac} of {name}?", yes=yes)
    _change(cluster, name, RemoveNic, plugging.remove, output, mac=mac)


def label(
    name: NameArgument,
    tags: Annotated[str | None, typer.Option(help="Replaces all, like web,production.")] = None,
    notes: Annotated[str | None, typer.Option(help="Up to 255 characters.")] = None,
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Show or set a VM's tags and notes."""
    from bob.actions import direct
    from bob.actions.vm_settings import Label
    from bob.vms import actions

    build("vm-label", vm="0", tags=tags or "", notes=notes or "")
    parsed = None if tags is None else values.parse_tags(tags)
    with vm_of(cluster, name, writes=False) as (session, server):
        view = {
            "tags": server.tags if parsed is None else parsed,
            "notes": server.description or "" if notes is None else notes,
        }
        line = ", ".join(view["tags"])
        if (tags, notes) != (None, None):
            with direct.changing(session, [server], Label, tags=line, notes=view["notes"]):
                actions.label(session, server, parsed, notes)
    text = f"{server.name} [{line}] {view['notes']}"
    console.emit({"schema": "bob/vm-label/1", **view}, output, lambda: tell(text))


def _change(
    cluster: str | None, name: str, kind: Any, change: Any, output: Format, **fields: str
) -> None:
    from bob.actions import direct

    kind.model_construct(vm="", **fields).arguments()  # bad input is refused before any login
    with vm_of(cluster, name, writes=False) as (session, server), session.as_owner(server) as owner:
        with direct.changing(owner, [server], kind, **fields) as (server,):
            change(owner, server, **fields)
        _show(owner, server, output)


def _show(session: Session, server: Any, output: Format) -> None:
    from bob.census import nics

    neutron = session.cloud.network
    found = nics.read(
        lambda path, query: neutron.get(path, params=query, raise_exc=True).json(), server.id
    )

    def opened(nic: nics.Nic) -> str:
        rules = (
            f"{e.ports} from {e.source or f'VMs by {e.group}'}".removesuffix(" from 0.0.0.0/0")
            for e in nic.rules
        )
        return ", ".join(rules) if nic.filtered else "all"

    cells = ((each.mac, each.network, " ".join(each.addresses), opened(each)) for each in found)
    show("nics", [*map(asdict, found)], output, "MAC, NETWORK, ADDRESSES, OPEN", cells)


COMMANDS = open_, close, label
