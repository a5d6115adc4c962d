"""`bob monitoring`: the stores and relays, and their clients."""

from __future__ import annotations

from typing import Annotated, Any

import typer

from bob import console, keys
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._tables import table
from bob.commands._urls import OffOption, UrlArgument, webhook_url
from bob.console import Format, OutputOption
from bob.errors import Degraded

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The login's name.")]
TELEGRAF = """\
# For telegraf.conf. The password is shown only once.
[[outputs.influxdb]]
  urls = ["{url}"]
  database = "{database}"
  skip_database_creation = true
  username = "{name}"
  password = "{password}"
  tls_ca = "/etc/telegraf/bob-ca.pem"  # from: bob certificate ca"""

app = typer.Typer(no_args_is_help=True, help="Manage the metrics store and its clients.")


def register(parent: typer.Typer) -> None:
    """Add `bob monitoring …`."""
    parent.add_typer(app, name="monitoring")


@app.command("status")
def show_status(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """Show the stores, relays and endpoints. Exits 9 if degraded."""
    from bob.monitoring import database, documents, status

    consul = load_context(cluster).consul()
    database.require_deployed(consul)
    view: dict[str, Any] = {
        "schema": "bob/monitoring-status/1",
        "url": database.public_url(consul),
        "stores": status.stores(consul),
        "relays": status.relays(consul),
        "writers": sorted(documents.read(consul, keys.MONITORING_WRITERS_KEY)),
    }
    console.emit(view, output, lambda: _draw(view))
    if not all(each["healthy"] for each in (*view["stores"], *view["relays"])):
        raise Degraded("monitoring is degraded", cure="See: bob logs monitoring")


def _draw(view: dict[str, Any]) -> None:
    rows = [(kind, e["node"], e["state"]) for kind in ("store", "relay") for e in view[f"{kind}s"]]
    console.out.print(table(("PART", "NODE", "STATE"), rows))
    console.out.print(f"\nInfluxDB:    {view['url']}\nPrometheus:  {view['url']}/metrics")
    console.out.print(
        "  user reader, password:  bob config get monitoring --reveal reader_password"
    )
    console.out.print(f"Writers:     {', '.join(view['writers']) or 'none'}")


@app.command()
def add_writer(
    name: NameArgument, cluster: ClusterOption = None, output: OutputOption = Format.TEXT
) -> None:
    """Create a login for your own Telegraf, and print its configuration."""
    from bob.monitoring import database, writers
    from sidecars.runtime.influx import EXTERNAL

    consul = load_context(cluster).management()
    database.require_deployed(consul)
    login = {"url": database.public_url(consul), "database": EXTERNAL, "name": name}
    view = {"schema": "bob/monitoring-writer/1", **login, "password": writers.add(consul, name)}
    console.emit(view, output, lambda: typer.echo(TELEGRAF.format(**view)))


@app.command()
def remove_writer(name: NameArgument, cluster: ClusterOption = None) -> None:
    """Revoke a login. Its data stays."""
    from bob.monitoring import writers

    writers.remove(load_context(cluster).management(), name)
    console.out.print(f"Removed the writer {name}.")


@app.command()
def publish(url: UrlArgument = None, off: OffOption = False, cluster: ClusterOption = None) -> None:
    """POST Nova's events to a URL, such as a billing system's."""
    from bob.monitoring import database, webhooks

    url = webhook_url(url, off)
    consul = load_context(cluster).management()
    if url:
        database.require_deployed(consul)
    webhooks.configure(consul, webhooks.EVENTS, url)
    console.out.print(f"Publishing is {'off' if off else 'on'}.")
