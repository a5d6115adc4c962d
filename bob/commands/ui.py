"""`bob ui`: where the web interfaces are, and how to log in."""

from __future__ import annotations

import enum
import sys
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands._cloud import warn
from bob.commands._cluster import ClusterOption, load_context
from bob.console import Format, OutputOption

if TYPE_CHECKING:
    from bob.state.operator_context import Context

SCHEMA = "bob/ui/1"


class Product(enum.StrEnum):
    """A component with a web interface."""

    CONSUL = "consul"
    NOMAD = "nomad"
    WEB = "web"


TokenOption = Annotated[
    Product | None,
    typer.Option("--token", help="Print only the login token, which is a secret."),
]


def ui(
    token: TokenOption = None,
    wall: Annotated[
        bool, typer.Option("--wall", help="Log in to the read-only wall display, for 90 days.")
    ] = False,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Print a login link for the web console, and the URLs of the Consul and Nomad UIs."""
    context = load_context(cluster)
    if token is not None:
        sys.stdout.write(_token(context, token, wall) + "\n")
        return
    view = _view(context) | {"web": _web(context, wall)}
    console.emit(view, output, lambda: _draw(view))


def _token(context: Context, product: Product, wall: bool) -> str:
    if product is Product.WEB:
        from bob.web import links, sessions

        return sessions.Seal(context.tokens()).token(links.operator_session(wall=wall))
    secrets = context.secrets()
    token = secrets.operator if product is Product.CONSUL else secrets.nomad_management
    return token.get_secret_value()


def _web(context: Context, wall: bool) -> dict[str, Any]:
    from bob.services.tls.endpoint import CA_FILE
    from bob.web import links, sessions

    found = links.find(context)
    if not found[best := max(found, key=found.__getitem__)]:
        warn("the web console is not responding yet. A cluster of an older Bob needs: bob upgrade")
    code = sessions.Seal(context.tokens()).code(links.operator_session(wall=wall))
    ca_file = str(context.folder / CA_FILE)
    return {"link": f"{best}/login#{code}", "urls": list(found), "ca_file": ca_file}


def _view(context: Context) -> dict[str, Any]:
    servers = context.servers
    option = f" --cluster {context.cluster}"
    return {
        "schema": SCHEMA,
        "cluster": context.cluster,
        "consul": {
            "urls": [f"{context.consul_url(node)}/ui/" for node in servers],
            "ca_file": str(context.consul_ca_file),
            "token_command": f"bob ui --token consul{option}",
        },
        "nomad": {
            "urls": [f"{context.nomad_url(node)}/ui/" for node in servers],
            "ca_file": str(context.nomad_ca_file),
            "token_command": f"bob ui --token nomad{option}",
        },
    }


def _draw(view: dict[str, Any]) -> None:
    for product in (Product.CONSUL, Product.NOMAD):
        part = view[product.value]
        console.out.print(f"[bold]{product.value.capitalize()}[/]")
        for url in part["urls"]:
            console.out.print(f"  {url}", markup=False)
        console.out.print(f"  CA for the browser:    {part['ca_file']}", markup=False)
        console.out.print(f"  login token:           {part['token_command']}", markup=False)
    web = view["web"]
    console.out.print("[bold]Web console[/]")
    for line in (*web["urls"], f"CA for the browser:    {web['ca_file']}"):
        console.out.print(f"  {line}", markup=False)
    typer.echo(f"  This link logs you in once, within 10 minutes:\n\n{web['link']}")
