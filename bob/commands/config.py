"""`bob config`: the parameters, templates and secrets of a service."""

from __future__ import annotations

import sys
from collections.abc import Iterable
from functools import partial
from typing import Annotated

import typer
from rich.markup import escape

from bob import console
from bob.commands._cluster import ClusterOption, ServiceArgument, find_service
from bob.commands._operation import Options, operation
from bob.commands._passphrase import ask_secret
from bob.console import Format, OutputOption
from bob.errors import CHANGES_PENDING, UsageError

GET_SCHEMA = "bob/config/1"
DIFF_SCHEMA = "bob/config-diff/1"
HISTORY_SCHEMA = "bob/config-history/1"

app = typer.Typer(no_args_is_help=True, help="Show and change the configuration of services.")


def register(parent: typer.Typer) -> None:
    """Add `bob config …`."""
    parent.add_typer(app, name="config")


@app.command()
def get(
    service: ServiceArgument,
    reveal: Annotated[
        str | None, typer.Option(metavar="NAME", help="Print only the value of this secret.")
    ] = None,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Show a service's parameters, their values and their ranges."""
    from bob.clients.http import Refused
    from bob.commands._service_view import draw_parameters, parameters
    from bob.services.configuration.store import known_secrets, newest
    from bob.services.configuration.store import reveal as secret_of
    from bob.services.specs import read_spec

    context, _, found = find_service(cluster, service)
    variables = context.nomad().variables
    if reveal is not None:
        sys.stdout.write(secret_of(variables, found, reveal) + "\n")
        return
    try:
        known = known_secrets(variables, found) if found.secrets else frozenset()
    except Refused:  # the other parameters can still be shown
        known = None
    configuration = newest(context.consul(), service)
    spec = read_spec(context.consul(), service)
    rows = parameters(found.with_defaults(spec.defaults if spec else {}), configuration, known)
    view = {
        "schema": GET_SCHEMA,
        "cluster": context.cluster,
        "service": service,
        "generation": configuration.number,
        "config_update": found.config_update,
        "parameters": rows,
        "templates": {name: name in configuration.texts for name in found.templates},
    }
    console.emit(view, output, lambda: draw_parameters(view))


@app.command("set")
@operation()
def set_values(
    service: ServiceArgument,
    values: Annotated[
        list[str] | None, typer.Argument(metavar="[NAME=VALUE]...", help="New values.")
    ] = None,
    unset: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="Reset this parameter to its default.")
    ] = None,
    secret: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME", help="Prompt for a secret; without a terminal, read a line from stdin."
        ),
    ] = None,
    template: Annotated[
        list[str] | None,
        typer.Option(
            metavar="FILE=PATH", help="Replace a template; `FILE=` restores the catalogue's."
        ),
    ] = None,
    *,
    options: Options,
) -> None:
    """Change a service's configuration and roll it out, unless it is pinned."""
    from bob.services.configuration.store import check_secret, known_secrets, newest, set_secret
    from bob.services.operations.configure import (
        Change,
        changed,
        params_of,
        parse_templates,
        parse_values,
        refuse_broken,
    )
    from bob.services.tls.endpoint import HAPROXY, plain_http
    from bob.services.tls.switch import refuse_https_only

    context, catalogue, found = find_service(options.cluster, service)
    change = Change(
        {**parse_values(values or ()), **dict.fromkeys(unset or ())},
        parse_templates(template or ()),
        tuple(secret or ()),
    )
    made = changed(catalogue, found, newest(context.consul(), service), change)
    refuse_broken(catalogue, found, made)
    if service == HAPROXY and "plain_http" in change.values and not plain_http(made.values):
        refuse_https_only(context.consul(), catalogue)
    secrets = {name: ask_secret(name) for name in change.secrets}
    for name, value in secrets.items():
        check_secret(found, name, value)
    variables = context.nomad().variables
    known = known_secrets(variables, found) if secrets else frozenset()

    def store(names: Iterable[str]) -> None:
        for name in names:
            set_secret(variables, found, name, secrets[name])

    # Store new secrets now: nothing uses them yet, and a deployment may be waiting for them.
    store(secrets.keys() - known)
    options.run(
        "configure",
        service,
        question=f"Apply this configuration to {service}?",
        params=params_of(change),
        prepare=partial(store, secrets.keys() & known) if secrets else None,
    )


@app.command()
def diff(
    service: ServiceArgument, cluster: ClusterOption = None, output: OutputOption = Format.TEXT
) -> None:
    """Compare the running configuration with the latest. Exits 4 if they differ."""
    from bob.services.configuration.store import difference, generation, newest
    from bob.services.specs import read_spec

    context, _, found = find_service(cluster, service)
    consul = context.consul()
    desired = read_spec(consul, service)
    latest = newest(consul, service)
    running = generation(consul, service, desired.generation) if desired else latest
    lines = difference(found, running, latest)
    view = {
        "schema": DIFF_SCHEMA,
        "cluster": context.cluster,
        "service": service,
        "running": running.number,
        "newest": latest.number,
        "differences": list(lines),
    }

    def draw() -> None:
        for line in lines:
            console.out.print(f"  [yellow]~[/] {escape(line)}")
        if lines:
            console.out.print(f"Next: bob service restart {service}")
        else:
            console.out.print(f"{service} is running its latest configuration.")

    console.emit(view, output, draw)
    if lines:
        raise typer.Exit(CHANGES_PENDING)


@app.command()
def history(
    service: ServiceArgument, cluster: ClusterOption = None, output: OutputOption = Format.TEXT
) -> None:
    """List the generations of a configuration, newest first."""
    from bob.commands._service_view import changes
    from bob.services.configuration import store

    context, _, found = find_service(cluster, service)
    rows = changes(found, store.history(context.consul(), service))
    view = {
        "schema": HISTORY_SCHEMA,
        "cluster": context.cluster,
        "service": service,
        "generations": rows,
    }

    def draw() -> None:
        for each in rows:
            console.out.print(f"[bold]{each['number']}[/]  {each['at']}  {escape(each['by'])}")
            for line in each["changes"]:
                console.out.print(f"    {escape(line)}")
        if not rows:
            console.out.print(
                f"{service} has never been configured and uses the catalogue's defaults."
            )

    console.emit(view, output, draw)


@app.command()
@operation()
def rollback(
    service: ServiceArgument,
    to: Annotated[
        int | None,
        typer.Option(metavar="NUMBER", help="The generation. Default: the previous one."),
    ] = None,
    *,
    options: Options,
) -> None:
    """Roll back to an earlier generation. Secrets stay unchanged."""
    from bob.services.configuration.store import generation, newest_number

    context, _, _ = find_service(options.cluster, service)
    consul = context.consul()
    number = newest_number(consul, service) - 1 if to is None else to
    if number < 0:
        raise UsageError(
            f"{service} has no earlier configuration",
            cure="Its configuration has never been changed.",
        )
    generation(consul, service, number)
    question = f"Roll the configuration of {service} back to generation {number}?"
    options.run("configure", service, params={"to": number}, question=question)
