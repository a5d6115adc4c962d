"""`bob alert`: targets, rules, silences and message history."""

from __future__ import annotations

import json
import time
from dataclasses import asdict
from pathlib import Path
from textwrap import indent
from typing import Annotated, Any

import typer

from bob import console, keys
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._tables import table
from bob.commands._urls import HELP, OffOption, UrlArgument, read_url, webhook_url
from bob.console import Format, OutputOption
from bob.durations import parse_seconds, timestamp
from bob.errors import Permanent

app = typer.Typer(no_args_is_help=True, help="Get notified of failures and repairs.")


def register(parent: typer.Typer) -> None:
    """Add `bob alert …`."""
    parent.add_typer(app, name="alert")


@app.command()
def add_target(
    url: Annotated[str, typer.Argument(metavar="URL", help=f"An apprise or webhook URL. {HELP}")],
    name: Annotated[str, typer.Option(metavar="NAME", help="Default: its kind, like mail.")] = "",
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Send alerts by mail, to a webhook, or to a chat service."""
    from bob.alerts import targets

    service = targets.service_of(url := read_url(url))
    name = targets.add(load_context(cluster).management(), url, service, name)
    view = {"schema": "bob/alert-target/1", "name": name, "service": service}
    text = f"Alerts go to the target {name}. Try it: bob alert test"
    if service == "webhook" and "/hooks/" in url:
        text += "\nIt gets generic JSON. For Mattermost, use mmosts://HOST/KEY instead."
    console.emit(view, output, lambda: console.out.print(text))


@app.command()
def remove_target(
    name: Annotated[str, typer.Argument(metavar="NAME", help="As in bob alert ls.")],
    cluster: ClusterOption = None,
) -> None:
    """Stop sending alerts to a target."""
    from bob.alerts import targets

    targets.remove(load_context(cluster).management(), name)
    console.out.print(f"Removed the target {name}.")


@app.command()
def test(
    report: Annotated[bool, typer.Option("--report", help="Send the weekly report.")] = False,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Have the cluster send a message to every target. Exits 1 if one fails."""
    from bob.alerts import targets

    with console.err.status("sending"):
        errors = targets.probe(load_context(cluster).management(), "report" if report else "test")
    results = [{"name": name, "error": error} for name, error in errors.items()]
    shown = table(("TARGET", "RESULT"), ((name, e or "delivered") for name, e in errors.items()))
    view = {"schema": "bob/alert-test/1", "targets": results}
    console.emit(view, output, lambda: console.out.print(shown))
    if failed := [name for name, error in errors.items() if error]:
        raise Permanent(
            f"not delivered to {', '.join(failed)}; Bob keeps retrying",
            cure="Check the URL, and that the servers can reach it.",
        )


@app.command("ls")
def list_alerts(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """List active alerts, rules, targets and silences."""
    from bob.alerts.overview import overview

    found = overview(load_context(cluster).consul(), time.time())
    console.emit({"schema": "bob/alert-ls/1", **found}, output, lambda: _draw(found))


def _draw(found: dict[str, Any]) -> None:
    if not found["alerts"]:
        console.out.print("No alert is active.\n")
    for kind, rows in found.items():
        if rows:
            titles = [each.upper() for each in (kind[:-1], *list(rows[0])[1:])]
            cells = (
                [timestamp(v) if k in ("since", "until") else v for k, v in row.items()]
                for row in rows
            )
            console.out.print(table(titles, cells), "")
    if not found["targets"]:
        console.out.print("There is no target. Add one: bob alert add-target URL")


@app.command()
def silence(
    pattern: Annotated[
        str, typer.Argument(metavar="ALERT", help="An alert's id, a node, or a pattern like '*'.")
    ],
    duration: Annotated[str, typer.Option("--for", metavar="TIME", help="Up to 365d.")] = "2h",
    off: OffOption = False,
    cluster: ClusterOption = None,
) -> None:
    """Suppress alerts for a while. Those still active afterwards are sent then."""
    from bob.alerts import overview
    from bob.monitoring import documents

    seconds, now = parse_seconds(duration, "--for", "365d"), time.time()
    consul = load_context(cluster).management()
    if off:
        documents.remove(consul, keys.ALERT_SILENCES_KEY, "silence", pattern)
    else:
        overview.silence(consul, pattern, now, seconds)
    console.out.print("Silence removed." if off else f"Silenced until {timestamp(now + seconds)}.")


@app.command()
def history(
    limit: Annotated[int, typer.Option("--limit", "-n", min=1, help="How many messages.")] = 20,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Show the latest messages."""
    from bob.alerts import store

    messages = list(store.history(load_context(cluster).consul()).values())[-limit:]
    text = "".join(
        f"{timestamp(m.at)}  {m.level.upper()}: {m.title}\n{indent(m.body, '    ')}\n"
        for m in messages
    )
    view = {"schema": "bob/alert-history/1", "messages": [asdict(each) for each in messages]}
    console.emit(view, output, lambda: typer.echo(text.rstrip() or "No message was sent yet."))


@app.command("rules")
def set_rules(
    file: Annotated[
        Path | None, typer.Argument(metavar="FILE", help="A YAML file that replaces all rules.")
    ] = None,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Show the threshold rules, or replace them."""
    import yaml

    from bob.alerts import rule_checks, rules
    from bob.monitoring.database import on_workstation, require_deployed

    new = rules.read_file(file) if file else None
    context = load_context(cluster)
    if new:
        if new.rules:
            require_deployed(context.consul())
        context.management().kv.put(keys.ALERT_RULES_KEY, json.dumps(new.as_json()))
        for warning in rule_checks.check(new.rules, on_workstation(context)) if new.rules else ():
            console.err.print(warning)
    found = (new or rules.stored(context.consul())).as_json()
    text = yaml.safe_dump(found, sort_keys=False, allow_unicode=True).rstrip()
    console.emit({"schema": "bob/alert-rules/1", **found}, output, lambda: typer.echo(text))


@app.command()
def heartbeat(
    url: UrlArgument = None, off: OffOption = False, cluster: ClusterOption = None
) -> None:
    """Call a URL every minute, so that an outside service notices a dead cluster."""
    from bob.monitoring import webhooks

    url = webhook_url(url, off)
    webhooks.configure(load_context(cluster).management(), webhooks.HEARTBEAT, url)
    console.out.print(f"The heartbeat is {'off' if off else 'on'}.")


@app.command()
def proxy(
    url: UrlArgument = None,
    no_proxy: Annotated[
        str, typer.Option(metavar="HOSTS", help="Hosts, domains and networks to reach directly.")
    ] = "",
    off: OffOption = False,
    cluster: ClusterOption = None,
) -> None:
    """Send webhooks, chat messages and the heartbeat through an HTTP proxy."""
    from bob.monitoring import webhooks

    wanted = webhooks.Proxy(webhook_url(url, off), no_proxy)
    webhooks.configure_proxy(load_context(cluster).management(), wanted)
    console.out.print("The proxy is off." if off else "The proxy is on. Try it: bob alert test")
