"""`bob firewall`: rules on a project's router."""

from __future__ import annotations

from dataclasses import asdict, astuple
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob.commands._actions import show
from bob.commands._cloud import CloudOption
from bob.commands._project_services import ProjectOption, RouterOption, changing, reading
from bob.console import Format, OutputOption, YesOption

if TYPE_CHECKING:
    from bob.project_services.tenant import Tenant

Verdict = Annotated[str, typer.Argument(metavar="ACTION", help="allow, deny or reject.")]
Out = Annotated[bool, typer.Option("--out", help="For connections that the VMs open.")]

app = typer.Typer(no_args_is_help=True, help="Manage the firewall on a project's router.")


def register(parent: typer.Typer) -> None:
    """Add `bob firewall`."""
    parent.add_typer(app, name="firewall")


@app.command()
def add(
    verdict: Verdict,
    ports: Annotated[
        list[str],
        typer.Argument(metavar="PORT...", help="Like 443, 53/udp, 8000-8100, ping; or any."),
    ],
    source: Annotated[str, typer.Option("--from", metavar="NETWORK", help="Default: any.")] = "",
    to: Annotated[str, typer.Option(metavar="NETWORK", help="Default: any.")] = "",
    out: Out = False,
    first: Annotated[bool, typer.Option("--first", help="Put it before the other rules.")] = False,
    router: RouterOption = "",
    project: ProjectOption = "",
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Add a rule. The first match decides. Rules see the VMs' own addresses and ports."""
    match = {"ports": ",".join(ports), "source": source, "destination": to, "out": out}
    _change(
        cluster,
        project,
        "add-firewall-rule",
        output,
        verdict=verdict,
        first=first,
        router=router,
        **match,
    )


@app.command()
def default(
    verdict: Verdict,
    out: Out = False,
    router: RouterOption = "",
    project: ProjectOption = "",
    cluster: CloudOption = None,
    yes: YesOption = False,
    output: OutputOption = Format.TEXT,
) -> None:
    """Set what happens to a connection that no rule matches. At first, that is allow."""
    _change(
        cluster,
        project,
        "set-firewall-default",
        output,
        verdict=verdict,
        out=out,
        router=router,
        yes=yes,
    )


@app.command()
def rm(
    rule: Annotated[str, typer.Argument(help="Its id in bob firewall ls.")],
    router: RouterOption = "",
    project: ProjectOption = "",
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Remove a rule."""
    _change(cluster, project, "remove-firewall-rule", output, rule=rule, router=router)


@app.command()
def clear(
    router: RouterOption = "",
    project: ProjectOption = "",
    cluster: CloudOption = None,
    yes: YesOption = False,
    output: OutputOption = Format.TEXT,
) -> None:
    """Remove the firewall with all its rules."""
    _change(cluster, project, "clear-firewall", output, router=router, yes=yes)


@app.command()
def ls(
    project: ProjectOption = "", cluster: CloudOption = None, output: OutputOption = Format.TEXT
) -> None:
    """List the rules in their order."""
    with reading(cluster, project, "firewall") as (tenant, _):
        _show(tenant, output)


def _change(cluster: str | None, project: str, kind: str, output: Format, /, **fields: Any) -> None:
    with changing(cluster, project, kind, **fields) as (action, tenant):
        tenant.say("waiting for the router")
        action.run(tenant)
    _show(tenant, output)


def _show(tenant: Tenant, output: Format) -> None:
    from bob.project_services import firewalls

    found, titles = firewalls.listed(tenant), "ID, ROUTER, DIRECTION, ACTION, PORTS, FROM, TO"
    show("firewall-rules", [*map(asdict, found)], output, titles, map(astuple, found))
