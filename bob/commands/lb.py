"""`bob lb`: a project's load balancers."""

from __future__ import annotations

from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console, units
from bob.commands._actions import show as show_rows
from bob.commands._cloud import CloudOption, tell
from bob.commands._cluster import load_context
from bob.commands._project_services import ProjectOption, changing, reading
from bob.commands._tables import table
from bob.commands._vm_settings import FromOption
from bob.console import Format, OutputOption, YesOption
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.project_services.balancers.listing import LoadBalancer
    from bob.project_services.tenant import Tenant
    from bob.vms.session import Session

Name = Annotated[str, typer.Argument(metavar="NAME", help="The load balancer.")]
Port = Annotated[int | None, typer.Option(help="Which of its ports, if it has several.")]
To = Annotated[
    list[str] | None,
    typer.Option(metavar="MEMBER,...", help="VMs or addresses, like web1,web2:8080."),
]
Algorithm = Annotated[str, typer.Option(help="round-robin (default), least-connections or source.")]
Check = Annotated[str, typer.Option(help="The health check: tcp (default), none, or an HTTP path.")]
Connections = Annotated[int | None, typer.Option(metavar="N", help="More wait; 0 lifts the limit.")]
Certificate = Annotated[
    Path | None, typer.Option(metavar="FILE", help="Terminate TLS with this PEM chain.")
]
Key = Annotated[Path | None, typer.Option(metavar="FILE", help="The certificate's private key.")]

app = typer.Typer(no_args_is_help=True, help="Manage load balancers in front of VMs.")


def register(parent: typer.Typer) -> None:
    """Add `bob lb`."""
    parent.add_typer(app, name="lb")


@app.command()
def add(
    name: Name,
    port: Annotated[int, typer.Option(help="The port that it listens on.")],
    to: To = None,
    env: Annotated[str, typer.Option(metavar="NAME", help="Follow this environment's VMs.")] = "",
    member_port: Annotated[
        int | None, typer.Option(help="Default: the same, or 80 with a certificate.")
    ] = None,
    protocol: Annotated[str, typer.Option(help="tcp or http. Default: http on 80 and 8080.")] = "",
    certificate: Certificate = None,
    key: Key = None,
    algorithm: Algorithm = "",
    check: Check = "",
    max_connections: Connections = None,
    sources: FromOption = None,
    private: Annotated[bool, typer.Option("--private", help="Give it no floating IP.")] = False,
    project: ProjectOption = "",
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Add a load balancer, or another port to one."""
    from bob.environments import record

    if bool(to) == bool(env) or (env and project):
        raise UsageError(
            "give either --to, or --env without --project", cure="Like: --to web1,web2"
        )
    network = ""
    if env:
        known = record.find(load_context(cluster).consul(), env)
        project, network = f"default/{known.project}", known.server["networks"][0]["uuid"]
    fields = _settings(to, algorithm, check, max_connections, sources, certificate, key)
    fields |= {"port": port, "member_port": member_port, "protocol": protocol, "private": private}
    guess = partial(_projects_of_vm, fields["to"])
    with changing(cluster, project, "add-lb", guess=guess, name=name, **fields) as (action, tenant):
        tenant.say(f"starting {name}")
        action.run(tenant, network)
    _show(tenant, name, output)


@app.command("set")
def set_(
    name: Name,
    port: Port = None,
    to: To = None,
    certificate: Certificate = None,
    key: Key = None,
    algorithm: Algorithm = "",
    check: Check = "",
    max_connections: Connections = None,
    sources: FromOption = None,
    project: ProjectOption = "",
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Replace a port's members, certificate or settings, without dropping requests."""
    fields = _settings(to, algorithm, check, max_connections, sources, certificate, key)
    _show(_change(cluster, project, "set-lb", name, port=port, **fields), name, output)


@app.command()
def route(
    name: Name,
    to: To = None,
    host: Annotated[str, typer.Option(help="Like shop.example.org or *.example.org.")] = "",
    path: Annotated[str, typer.Option(help="A prefix, like /api/.")] = "",
    port: Port = None,
    algorithm: Algorithm = "",
    check: Check = "",
    project: ProjectOption = "",
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Send the requests for a host or path to other members. The most specific route wins."""
    fields = {"to": ",".join(to or ()), "algorithm": algorithm, "check": check, "port": port}
    _show(
        _change(cluster, project, "route-lb", name, domain=host, path=path, **fields), name, output
    )


@app.command()
def unroute(
    name: Name,
    route: Annotated[str, typer.Argument(help="As in bob lb show, like shop.example.org/api/.")],
    port: Port = None,
    project: ProjectOption = "",
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Remove a route."""
    _show(_change(cluster, project, "unroute-lb", name, route=route, port=port), name, output)


@app.command()
def rm(
    name: Name,
    port: Annotated[int | None, typer.Option(help="Remove only this port.")] = None,
    project: ProjectOption = "",
    cluster: CloudOption = None,
    yes: YesOption = False,
) -> None:
    """Remove a load balancer, and release its address."""
    _change(cluster, project, "remove-lb", name, port=port, yes=yes)
    tell(f"{f'Port {port} of ' if port else ''}{name} removed.")


@app.command()
def ls(
    project: ProjectOption = "", cluster: CloudOption = None, output: OutputOption = Format.TEXT
) -> None:
    """List the load balancers."""
    from bob.project_services.balancers import listing

    with reading(cluster, project, "lb") as (tenant, names):
        found = listing.listed(tenant, details=False)
    cells = (
        (
            e.name,
            names.get(e.project),
            e.state,
            e.address,
            ", ".join(f"{p.port}/{p.protocol}" for p in e.ports),
        )
        for e in found
    )
    show_rows(
        "balancers", [*map(asdict, found)], output, "NAME, PROJECT, STATE, ADDRESS, PORTS", cells
    )


@app.command()
def show(
    name: Name,
    project: ProjectOption = "",
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Show a load balancer's routes, its members' health, and statistics."""
    with reading(cluster, project, "lb") as (tenant, _):
        _show(tenant, name, output)


def _settings(
    to: list[str] | None,
    algorithm: str,
    check: str,
    max_connections: int | None,
    sources: list[str] | None,
    *files: Path | None,
) -> dict[str, Any]:
    from bob.services.tls.own_certificate import read_file

    chain, key = (read_file(each).decode(errors="replace") if each else "" for each in files)
    lists = {"to": ",".join(to or ()), "source": ",".join(sources or ())}
    plain = {"algorithm": algorithm, "check": check, "max_connections": max_connections}
    return lists | plain | {"certificate": chain, "key": key}


def _projects_of_vm(members: str, session: Session) -> list[str]:
    from bob.project_services.balancers.bodies import targets
    from bob.vms import machines

    first = {name for name, _ in targets(members)[:1]}
    found = (e.id for e in machines.servers(session.cloud, details=False) if first & {e.name, e.id})
    return [session.cloud.compute.get_server(each).project_id for each in found]


def _change(cluster: str | None, project: str, kind: str, name: str, /, **fields: Any) -> Tenant:
    from bob.project_services.on_vms import tenant_of

    def guess(session: Session) -> list[str]:
        (cloud := tenant_of(session, "")).require("lb")
        return [e["project_id"] for e in cloud.own("loadbalancers") if name in (e["name"], e["id"])]

    with changing(cluster, project, kind, guess=guess, name=name, **fields) as (action, tenant):
        tenant.say(f"changing {name}")
        action.run(tenant)
    return tenant


def _show(tenant: Tenant, name: str, output: Format) -> None:
    from bob.project_services.balancers import listing

    (found,) = listing.listed(tenant, name)
    view = {"schema": "bob/balancers/1", "balancers": [asdict(found)]}
    console.emit(view, output, lambda: _draw(found))


def _draw(found: LoadBalancer) -> None:
    inside = f" ({found.vip} in its network)" * (found.vip != found.address)
    tell(f"{found.name} is {found.state} at {found.address}{inside}.")
    rows = [
        (
            f"{port.port}/{port.protocol}",
            route.name or "default",
            e.name,
            f"{e.address}:{e.port}",
            e.state,
        )
        for port in found.ports
        for route in port.routes
        for e in route.members
    ]
    console.out.print(table(("PORT", "ROUTE", "MEMBER", "ADDRESS", "STATE"), rows))
    for port in found.ports:
        counts = port.statistics
        tell(
            f"Port {port.port}: {counts['total_connections']:,} connections, "
            f"{counts['active_connections']:,} open; {units.binary(counts['bytes_in'])} in, "
            f"{units.binary(counts['bytes_out'])} out; {counts['request_errors']:,} bad requests"
        )
    for *_, member, address, _ in [row for row in rows if row[-1] == "down"][:1]:
        number = address.rpartition(":")[2]
        tell(f"If {member} listens, see: bob network trace {found.name} {member} --port {number}")
