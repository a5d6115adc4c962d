"""`bob tunnel`: reach a cluster behind NAT from an outside manager. Covers both sides."""

from __future__ import annotations

import sys
import time
from typing import TYPE_CHECKING, Annotated, Any

import typer
from rich.markup import escape

from bob import console
from bob.commands import _tunnel_sites
from bob.commands._cluster import ClusterOption, catalogue_of, load_context
from bob.commands._tunnel_end import FOLDER, FolderOption, around, invite, remove, serve, take_over
from bob.console import Format, OutputOption, YesOption
from bob.durations import timestamp
from bob.errors import Degraded, Permanent

if TYPE_CHECKING:
    from bob.state.operator_context import Context
    from bob.tunnels.cluster import Way

SCHEMA = "bob/tunnel/1"
KEYSTONE, ADDRESS = "keystone", "public_address"

app = typer.Typer(no_args_is_help=True, help="Reach a cluster behind NAT from an outside manager.")


def register(parent: typer.Typer) -> None:
    """Add `bob tunnel …`."""
    parent.add_typer(app, name="tunnel")


app.command()(serve)
app.command()(invite)
app.command()(remove)
app.command("import")(take_over)
for command in _tunnel_sites.COMMANDS:
    app.command()(command)


@app.command()
def join(
    text: Annotated[
        str | None,
        typer.Argument(metavar="[TEXT]", help="The invitation. Default: a hidden prompt."),
    ] = None,
    cluster: ClusterOption = None,
    yes: YesOption = False,
) -> None:
    """Connect this cluster to a manager, with its invitation.

    The connection is outbound, so no port needs to be opened.
    """
    from bob.commands.deploy import deploy
    from bob.services.configuration.store import newest
    from bob.services.specs import read_spec
    from bob.tunnels.cluster import SERVICE, Managers, await_way, parse

    invitation = parse(_ask() if text is None else text)
    context = load_context(cluster)
    consul = context.consul()
    managers = Managers(catalogue_of(consul), context.nomad().variables)
    settled = newest(consul, KEYSTONE).values.get(ADDRESS, "")
    public = _settled(invitation.public)
    console.err.print(
        f"{escape(invitation.address)}, port {invitation.port}, will have access to the services "
        f"of {escape(context.cluster)}, and users will reach them at {escape(invitation.public)}"
    )
    console.confirm("Join this manager?", yes=yes)
    known = managers.all()
    manager = managers.add(invitation)
    if read_spec(consul, SERVICE) is None:
        deploy([SERVICE], cluster=cluster, yes=True)
    try:
        with console.err.status("connecting") as status:
            way = await_way(consul, manager, status.update)
    except Permanent:
        if manager.label not in known:  # roll back a first join
            managers.remove(manager.label)
        raise
    if not settled:
        _publish(context, public)
    elif settled != public:
        console.err.print(
            f"OpenStack's public endpoints stay at {escape(settled)}. To change them: bob config "
            f"set {KEYSTONE} {ADDRESS}={escape(public)}"
        )
    console.out.print(
        f"{escape(way.public)} leads to {escape(context.cluster)}, through {way.node}."
    )


@app.command()
def leave(
    manager: Annotated[
        str, typer.Argument(metavar="MANAGER", help="The manager, as in `bob tunnel status`.")
    ],
    cluster: ClusterOption = None,
    yes: YesOption = False,
) -> None:
    """Disconnect this cluster from a manager."""
    from bob.services.configuration.store import newest
    from bob.tunnels import sharing
    from bob.tunnels.cluster import Managers

    context = load_context(cluster)
    consul = context.consul()
    managers = Managers(catalogue_of(consul), context.nomad().variables)
    console.confirm(f"{manager} will lose access to {context.cluster}. Leave it?", yes=yes)
    sharing.revoke(context.management(), managers.find(manager).label)
    gone = managers.remove(manager)
    if newest(consul, KEYSTONE).values.get(ADDRESS) == _settled(gone.invitation.public):
        _publish(context, None)
    console.out.print(f"{escape(context.cluster)} has left {escape(manager)}.")


def _ask() -> str:
    if sys.stdin.isatty():
        answer: str = typer.prompt("Invitation", hide_input=True, err=True)
        return answer
    return sys.stdin.read()


def _settled(public: str) -> str:
    """Convert a URL to Keystone's `public_address` format, which omits `http://`."""
    return public.removeprefix("http://")


def _publish(context: Context, address: str | None) -> None:
    """Set the public address in OpenStack's service catalogue. None restores the default."""
    from bob.commands._operation import follow
    from bob.operations.record import Request

    follow(context, Request("configure", KEYSTONE, {"values": {ADDRESS: address}}))


@app.command()
def status(
    folder: FolderOption = FOLDER, cluster: ClusterOption = None, output: OutputOption = Format.TEXT
) -> None:
    """Show the tunnels of this manager or cluster. Exits 9 if one is down."""
    view: dict[str, Any] = {"schema": SCHEMA, "address": None, "clusters": [], "managers": []}
    context, end = around(folder, cluster)
    if end:
        from bob.tunnels.manager import look

        view |= look(end, time.time())
    if context:
        view["managers"] = [_row(way) for way in _ways(context)]
    console.emit(view, output, lambda: _draw(view))
    broken = [row for row in (*view["clusters"], *view["managers"]) if row["broken"]]
    if broken:
        raise Degraded(f"{broken[0]['name']}: {broken[0]['broken']}", cure=broken[0]["cure"])
    if warning := view.get("certificate_warning"):
        raise Degraded(warning, cure="Renew it and pass it to Bob again: docs/tunnel.md")


def _ways(context: Context) -> tuple[Way, ...]:
    from bob.tunnels.cluster import Managers, ways

    consul = context.consul()
    return ways(consul, Managers(catalogue_of(consul), context.nomad().variables).all())


def _row(way: Way) -> dict[str, str]:
    what, _, cure = way.said.partition("\n")
    broken = {"broken": "", "cure": ""} if way.stands else {"broken": what, "cure": cure}
    return {"name": way.label, "public": way.public, "node": way.node, **broken}


def _draw(view: dict[str, Any]) -> None:
    if view["address"]:
        console.out.print(f"Clusters connect to {escape(view['address'])}:")
    if until := view.get("certificate_until"):
        console.out.print(f"  certificate valid until {timestamp(until, seconds=False)}")
    for row in view["clusters"]:
        state = row["broken"] or row["state"]
        console.out.print(f"  {row['name']:16} {row['public']:40} {escape(state)}")
    if view["address"] and not view["clusters"]:
        console.out.print("  none yet: bob tunnel invite NAME")
    for row in view["managers"]:
        state = row["broken"] or f"connected through {row['node']}"
        console.out.print(f"{row['name']:24} {row['public']:40} {escape(state)}")
    if not view["address"] and not view["managers"]:
        console.out.print("This cluster has no manager: bob tunnel join")
