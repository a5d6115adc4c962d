"""`bob bucket`: a project's S3 buckets."""

from __future__ import annotations

from dataclasses import asdict, replace
from typing import TYPE_CHECKING, Annotated

import typer

from bob import console, units
from bob.commands._actions import show
from bob.commands._cloud import CloudOption, connect
from bob.commands._project_services import ProjectOption, changing, project_id
from bob.console import Format, OutputOption, YesOption

if TYPE_CHECKING:
    from bob.project_services.tenant import Tenant

Name = Annotated[str, typer.Argument(help="The bucket.")]

app = typer.Typer(no_args_is_help=True, help="Store a project's objects in S3.")


def register(parent: typer.Typer) -> None:
    """Add `bob bucket`."""
    parent.add_typer(app, name="bucket")


@app.command()
def add(
    name: Name,
    project: ProjectOption = "",
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Create a private bucket, and print the endpoint and your keys for `eval`."""
    with changing(cluster, project, "add-bucket", name=name) as (action, tenant):
        action.run(tenant)
        _show_keys(tenant, output, renew=False)


@app.command()
def keys(
    renew: Annotated[bool, typer.Option("--renew", help="Replace your keys.")] = False,
    project: ProjectOption = "",
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Print the endpoint and your keys for all the project's buckets."""
    with changing(cluster, project, "s3-keys", renew=renew) as (_, tenant):
        _show_keys(tenant, output, renew=renew)


def _show_keys(tenant: Tenant, output: Format, *, renew: bool) -> None:
    from bob.project_services.s3 import buckets

    found = buckets.workstation(tenant, renew=renew)
    view = {"schema": "bob/s3-keys/1", "environment": found}
    console.emit(view, output, lambda: typer.echo(buckets.exports(found), nl=False))


@app.command()
def ls(
    project: ProjectOption = "", cluster: CloudOption = None, output: OutputOption = Format.TEXT
) -> None:
    """List a project's buckets."""
    from bob.cloud.connection import in_project
    from bob.project_services.on_vms import tenant_of
    from bob.project_services.s3 import buckets

    with (
        connect(cluster) as session,
        in_project(session.cloud, project_id(session, project)) as cloud,
    ):
        found = buckets.listed(tenant_of(replace(session, cloud=cloud)))
    cells = ((each.name, str(each.objects), units.binary(each.size)) for each in found)
    show("buckets", [*map(asdict, found)], output, "NAME, OBJECTS, SIZE", cells)


@app.command()
def rm(
    name: Name, project: ProjectOption = "", cluster: CloudOption = None, yes: YesOption = False
) -> None:
    """Delete an empty bucket."""
    with changing(cluster, project, "remove-bucket", yes=yes, name=name) as (action, tenant):
        action.run(tenant)
