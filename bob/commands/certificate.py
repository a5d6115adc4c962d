"""`bob certificate`: manage the load balancer's HTTPS certificate."""

from __future__ import annotations

import sys
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from bob import console
from bob.commands._cluster import ClusterOption, load_context
from bob.console import Format, OutputOption, YesOption
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.state.operator_context import Context

SCHEMA = "bob/certificate/1"
DEPLOY = "Deploy the load balancer first: bob deploy haproxy"

app = typer.Typer(no_args_is_help=True, help="Manage the HTTPS certificate of the load balancer.")


def register(parent: typer.Typer) -> None:
    """Add `bob certificate …`."""
    parent.add_typer(app, name="certificate")


@app.command()
def show(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """Show its names, issuer and expiry."""
    _show(load_context(cluster), output)


@app.command()
def ca(
    internal: Annotated[
        bool, typer.Option("--internal", help="The CA of MariaDB and RabbitMQ instead.")
    ] = False,
    cluster: ClusterOption = None,
) -> None:
    """Print the cluster's CA certificate, to import into a browser or a client."""
    from bob.services.tls.endpoint import INTERNAL_CA, PUBLIC_CA, ca_certificate

    found = ca_certificate(load_context(cluster).consul(), INTERNAL_CA if internal else PUBLIC_CA)
    if not found:
        raise UsageError("the cluster has no such CA yet", cure=DEPLOY)
    sys.stdout.write(found)


@app.command("set")
def set_own(
    chain: Annotated[
        Path, typer.Argument(metavar="FILE", help="PEM: your certificate, then those of its CAs.")
    ],
    key: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Its private key, unless that is in FILE.")
    ] = None,
    name: Annotated[
        str, typer.Option(metavar="HOST", help="The DNS name of the VIP; becomes the public URL.")
    ] = "",
    cluster: ClusterOption = None,
    yes: YesOption = False,
    output: OutputOption = Format.TEXT,
) -> None:
    """Serve your own certificate, or a renewed one. No request is dropped."""
    from bob.acme import settings
    from bob.services.tls import own_certificate

    context = load_context(cluster)
    host = _host(context, name)
    checked = own_certificate.validate(chain, key or chain, host, datetime.now(UTC))
    console.confirm(f"Serve this certificate for {host}?", yes=yes)
    settings.forget(context.management())
    own_certificate.store(context.management(), context.nomad().variables, checked)
    _publish(context, name)
    _show(context, output)


@app.command()
def acme(
    name: Annotated[
        str,
        typer.Argument(
            metavar="[HOST]", help="The DNS name of the VIP. Default: that of the public URL."
        ),
    ] = "",
    directory: Annotated[
        str, typer.Option(metavar="URL", help="The CA's ACME directory. Default: Let's Encrypt.")
    ] = "",
    email: Annotated[str, typer.Option(metavar="ADDRESS", help="A contact for the CA.")] = "",
    roots: Annotated[
        Path | None, typer.Option("--ca", metavar="FILE", help="PEM: the root of a private CA.")
    ] = None,
    cluster: ClusterOption = None,
    yes: YesOption = False,
    output: OutputOption = Format.TEXT,
) -> None:
    """Get a certificate by ACME, and keep renewing it. The CA must reach port 80 of the VIP."""
    from bob.acme import settings
    from bob.commands._operation import follow
    from bob.operations.record import Request
    from bob.services.tls.own_certificate import read_cas

    context = load_context(cluster)
    wanted = settings.Acme(
        host=_host(context, name),
        directory=directory or settings.LETS_ENCRYPT,
        email=email,
        ca=read_cas(roots) if roots else "",
    )
    question = f"Agree to the terms of {wanted.directory}, and order one for {wanted.host}?"
    console.confirm(question, yes=yes)
    follow(context, Request(settings.KIND, wanted.host, wanted.order()))
    _publish(context, name)
    _show(context, output)


def _host(context: Context, name: str) -> str:
    """Return the host name that the certificate must be valid for. Raises `UsageError`."""
    from bob.services.tls import endpoint

    if endpoint.listeners(context.consul()).https_port is None:
        raise UsageError("the cluster does not serve HTTPS yet", cure=DEPLOY)
    return endpoint.public_host(context.consul(), name)


def _publish(context: Context, name: str) -> None:
    """Set the public URL to `name`, if one was given."""
    from bob.commands._operation import follow
    from bob.operations.record import Request
    from bob.services.tls import endpoint

    if name and (port := endpoint.listeners(context.consul()).https_port):
        change = {"values": {"public_address": endpoint.https_url(name, port)}}
        follow(context, Request("configure", endpoint.KEYSTONE, change))


@app.command()
def unset(
    cluster: ClusterOption = None, yes: YesOption = False, output: OutputOption = Format.TEXT
) -> None:
    """Serve the certificate of the cluster's CA again."""
    from bob.acme import settings
    from bob.services.tls import own_certificate

    context = load_context(cluster)
    console.confirm("Remove your own certificate and its key from the cluster?", yes=yes)
    settings.forget(context.management())
    own_certificate.forget(context.management(), context.nomad().variables)
    _show(context, output)


def _show(context: Context, output: Format) -> None:
    from bob.acme.settings import NAME, Acme
    from bob.services.tls.own_certificate import served

    ordered = Acme.read(context.consul(), NAME)
    found = served(context.nomad().variables)
    if found is None:
        raise UsageError("the cluster has no HTTPS certificate yet", cure=DEPLOY)
    view = {
        "schema": SCHEMA,
        "cluster": context.cluster,
        "own": found.own,
        "names": list(found.names),
        "issuer": found.issuer,
        "until": found.until.isoformat(),
        "acme": ordered.directory if ordered.host else None,
    }
    by_hand = found.own and not ordered.host
    renewal = "renew it with bob certificate set" if by_hand else "Bob renews it"
    text = (
        f"names    {', '.join(found.names)}\nissuer   {found.issuer}\n"
        f"expires  {found.until:%F}; {renewal}"
    )
    console.emit(view, output, lambda: console.out.print(text, markup=False))
