"""`bob network trace` and `bob network quota`."""

from __future__ import annotations

from dataclasses import asdict
from functools import partial
from typing import Annotated

import typer

from bob import console
from bob.commands._cloud import CloudOption, connect, tell
from bob.commands._project_services import ProjectOption, changing, project_id
from bob.commands._tables import table
from bob.console import Format, OutputOption

END = "A VM, a load balancer or an address."
Limit = Annotated[int | None, typer.Option(metavar="N", help="-1 for no limit.")]


def trace(
    source: Annotated[str, typer.Argument(metavar="A", help=END)],
    target: Annotated[str, typer.Argument(metavar="B", help=END)],
    port: Annotated[str, typer.Option(help="Like 443, 53/udp or ping.")] = "ping",
    project: ProjectOption = "",
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Say whether A can connect to B. Exits with 1 if a rule, route or VLAN stops it."""
    from bob.cloud import access
    from bob.project_services.on_vms import tenant_of
    from bob.project_services.trace import sense, walk
    from bob.verify import vlans

    service = walk.parse_port(port)
    with connect(cluster) as session:
        session.say("tracing")
        is_all = access.is_admin(session.cloud) and not project
        tenant = tenant_of(session, "" if is_all else project_id(session, project))
        probe = partial(vlans.probe, session.context) if session.context else None
        found = sense.trace(tenant, source, target, service, probe)

    def draw() -> None:
        console.out.print(
            table(("WHERE", "RESULT", "WHY"), ((e.place, e.result, e.why) for e in found.hops))
        )
        tell(found.summary)

    console.emit({"schema": "bob/trace/1", **asdict(found)}, output, draw)
    raise typer.Exit(int(found.passes is False))


def quota(
    balancers: Limit = None,
    rules: Limit = None,
    tunnels: Limit = None,
    project: ProjectOption = "",
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Show or set a project's quota of load balancers, firewall rules and IPsec tunnels."""
    from bob.project_services import features, quotas
    from bob.project_services.on_vms import tenant_of

    if {balancers, rules, tunnels} != {None}:
        with changing(
            cluster, project, "set-network-quota", balancers=balancers, rules=rules, tunnels=tunnels
        ) as (action, tenant):
            action.run(tenant)
    with connect(cluster) as session:
        tenant = tenant_of(session, project_id(session, project))
        found = quotas.read(tenant, [*filter(tenant.offers, features.FEATURES)])
    text = ", ".join(
        f"{name}: {limit if limit >= 0 else 'no limit'}" for name, limit in found.items()
    )
    view = {"schema": "bob/network-quota/1", **found}
    console.emit(view, output, lambda: tell(text or "No network service is deployed."))
