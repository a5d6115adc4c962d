"""What the commands on a project's services share: the project, its lock and the audit log."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands._actions import build
from bob.commands._cloud import connect
from bob.commands._tables import printable
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.project_services.tenant import Tenant
    from bob.vms.session import Session

ProjectOption = Annotated[
    str, typer.Option(metavar="NAME", help="For the operator. Or DEPARTMENT/NAME.")
]
RouterOption = Annotated[str, typer.Option(metavar="NAME", help="If the project has several.")]
Guess = Callable[["Session"], Sequence[str]]


def project_id(session: Session, name: str, guess: Guess = lambda _: ()) -> str:
    """Return the named project, else the one that `guess` finds, else the login's own."""
    from bob.cloud import access
    from bob.projects import naming

    cloud, (department, _, name) = session.cloud, name.rpartition("/")
    own = access.token(cloud)
    if not access.is_admin(cloud):
        if name.lower() not in ("", own.project_name.lower()):
            raise UsageError(f"this login is for {own.project_name}", cure="Leave out --project.")
        return str(own.project_id)
    if name:
        return str(naming.find(cloud, "project", name, department).id)
    if len(found := {*guess(session)} or {own.project_id}) > 1:
        raise UsageError("that name exists in several projects", cure="Choose one: --project")
    return found.pop()


@contextmanager
def reading(
    cluster: str | None, project: str, feature: str
) -> Iterator[tuple[Tenant, dict[str, str]]]:
    """Yield access to one project or, for the operator, to all; and the projects' names by id."""
    from bob.cloud import access
    from bob.project_services.on_vms import tenant_of

    with connect(cluster) as session:
        own, is_admin = access.token(session.cloud), access.is_admin(session.cloud)
        tenant = tenant_of(
            session, "" if is_admin and not project else project_id(session, project)
        )
        tenant.require(feature)
        names = (
            {each.id: each.name for each in session.cloud.identity.projects()} if is_admin else {}
        )
        yield tenant, names | {own.project_id: own.project_name}


@contextmanager
def changing(
    cluster: str | None,
    project: str,
    kind: str,
    /,
    *,
    yes: bool = True,
    guess: Guess = lambda _: (),
    **fields: Any,
) -> Iterator[tuple[Any, Tenant]]:
    """Check and confirm an action, and yield it with a login to its project."""
    from bob.actions import direct
    from bob.cloud import access
    from bob.cloud.connection import in_project
    from bob.project_services.on_vms import tenant_of

    action: Any = build(kind, project="0", **fields)
    action.check_input()
    with connect(cluster) as session:
        action = action.model_copy(update={"project": project_id(session, project, guess)})
        with in_project(session.cloud, action.project) as cloud:
            name = access.token(cloud).project_name
            console.confirm(
                printable(f"{action.warning} {action.title()}, in {name}?".strip()), yes=yes
            )
            with direct.on_project(session, action, name):
                yield action, tenant_of(replace(session, cloud=cloud))
