"""`bob vm forward`, `unforward` and `limit`."""

from __future__ import annotations

from dataclasses import asdict
from typing import Annotated, Any

import typer

from bob import console
from bob.commands._actions import build, show
from bob.commands._cloud import CloudOption, tell, vm_of
from bob.commands._vm_options import NameArgument
from bob.console import Format, OutputOption, YesOption

UNITS = {"bandwidth": "Mbit/s per NIC", "iops": "IOPS per disk", "throughput": "MB/s per disk"}


def forward(
    name: NameArgument,
    ports: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[PORT...]", help="Like 22, 53/udp, or OUTSIDE:INSIDE like 8080:80."
        ),
    ] = None,
    release: Annotated[
        bool, typer.Option("--release", help="Give up its own floating IP, and forward SSH too.")
    ] = False,
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Forward ports of the project's shared floating IP to a VM, or list them."""
    _change(
        cluster, name, "forward", output, ports=",".join(ports or ["22"] * release), release=release
    )


def unforward(
    name: NameArgument,
    ports: Annotated[list[str], typer.Argument(metavar="PORT...", help="The VM's own ports.")],
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Stop forwarding ports. The shared floating IP is released with its last port."""
    _change(cluster, name, "unforward", output, ports=",".join(ports))


def limit(
    name: NameArgument,
    bandwidth: Annotated[int | None, typer.Option(help=f"{UNITS['bandwidth']}, each way.")] = None,
    iops: Annotated[int | None, typer.Option(help=f"{UNITS['iops']}.")] = None,
    throughput: Annotated[int | None, typer.Option(help=f"{UNITS['throughput']}.")] = None,
    cluster: CloudOption = None,
    yes: YesOption = False,
    output: OutputOption = Format.TEXT,
) -> None:
    """Show or set a VM's limits; 0 lifts one. Changing a disk limit restarts the VM."""
    from bob.actions import direct
    from bob.actions.vm_services import Limit
    from bob.project_services import on_vms

    wanted = {"bandwidth": bandwidth, "iops": iops, "throughput": throughput}
    build("vm-limit", vm="0", **wanted)
    with vm_of(cluster, name, writes=False) as (session, server):
        if (iops, throughput) != (None, None):
            console.confirm(f"{Limit.warning} Limit {name}?", yes=yes)
        if {*wanted.values()} != {None}:
            with direct.changing(session, [server], Limit, **wanted) as (server,):
                on_vms.limit(session, server, **wanted)
        found = on_vms.limits(session, session.cloud.compute.get_server(server.id))
    text = ", ".join(f"{value:,} {UNITS[key]}" for key, value in found.items() if value)
    console.emit(
        {"schema": "bob/vm-limits/1", **found},
        output,
        lambda: tell(f"{name}: {text or 'no limits'}"),
    )


def _change(cluster: str | None, name: str, verb: str, output: Format, **fields: Any) -> None:
    from bob.actions import direct
    from bob.project_services import forwarding, on_vms

    action: Any = build(f"vm-{verb}", vm="0", **fields)
    changes = action.ports and forwarding.parse(action.ports)
    with vm_of(cluster, name, writes=False) as (session, server):
        if changes:
            with (
                session.as_owner(server) as owner,
                direct.changing(owner, [server], type(action), **fields),
            ):
                getattr(on_vms, verb)(owner, server, **fields)
        found = forwarding.of_vm(on_vms.tenant_of(session, server.project_id), server.id)
    cells = ((f"{each.address}:{each.outside}", f"{each.inside}/{each.protocol}") for each in found)
    show("forwards", [*map(asdict, found)], output, "OUTSIDE, INSIDE", cells)


COMMANDS = forward, unforward, limit
