"""`bob project requests`, `grant` and `refuse`."""

from __future__ import annotations

from dataclasses import asdict
from typing import Annotated

import typer

from bob import console
from bob.commands._cloud import connect, tell
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._tables import table
from bob.console import Format, OutputOption

IdArgument = Annotated[str, typer.Argument(metavar="ID", help="As in bob project requests.")]
CommentOption = Annotated[str, typer.Option(metavar="TEXT", help="Shown to the project.")]


def requests(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """List the quota requests that members have sent from the web console."""
    from bob.projects.approvals import read_all

    found = read_all(load_context(cluster).consul())
    rows = ((r.id, r.project_name, r.wanted, r.reason, r.state, r.decided_by) for r in found)
    drawn = table(("ID", "PROJECT", "NEW QUOTA", "REASON", "STATE", "DECIDED BY"), rows)
    view = {"schema": "bob/quota-requests/1", "requests": [asdict(each) for each in found]}
    console.emit(view, output, lambda: console.out.print(drawn))


def grant(ident: IdArgument, comment: CommentOption = "", cluster: ClusterOption = None) -> None:
    """Grant a quota request, and set the quota."""
    from bob.operations.record import requester
    from bob.projects import approvals, setup

    context = load_context(cluster)
    consul = context.management()
    found = approvals.pending(consul, ident)
    with connect(context) as session:
        project = session.cloud.identity.get_project(found.project)
        with approvals.granting(consul, found.id, requester(), comment):
            setup.set_quota(session.cloud, project, found.quota)
    tell(f"The quota of {found.project_name} is now {found.wanted}.")


def refuse(ident: IdArgument, comment: CommentOption = "", cluster: ClusterOption = None) -> None:
    """Refuse a quota request."""
    from bob.operations.record import requester
    from bob.projects import approvals

    consul = load_context(cluster).management()
    found = approvals.pending(consul, ident)
    approvals.decide(consul, found.id, approvals.REFUSED, requester(), comment)
    tell(f"Refused the request of {found.project_name}.")


COMMANDS = requests, grant, refuse
