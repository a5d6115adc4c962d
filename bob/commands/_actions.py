"""Runs a console action from the workstation, with the same checks and the same audit record."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import cache
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands._cloud import tell, warn
from bob.commands._cluster import load_context
from bob.commands._tables import printable, table
from bob.console import Format
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.actions.model import Action, Scene
    from bob.actions.performing import Result
    from bob.commands._operation import Options

ProjectOption = Annotated[str, typer.Option(metavar="NAME", help="Or DEPARTMENT/NAME.")]
UserOption = Annotated[str, typer.Option(metavar="NAME", help="Or DIRECTORY/NAME.")]
GroupOption = Annotated[str, typer.Option(metavar="DIRECTORY/NAME", help="A directory's group.")]
ROLES = "member, vm-operator, project-admin, department-admin, auditor or admin."


def scene_of(cluster: str | None) -> Scene:
    """Return the operator's context for actions. It contacts OpenStack only on demand."""
    from bob.actions.model import Scene
    from bob.actions.users import Role, User
    from bob.census import access, projects, vms
    from bob.clients.openstack import Client
    from bob.operations.record import requester
    from bob.state import cluster_records

    context = load_context(cluster)

    @cache
    def api() -> Client:
        if login := access.login(context.management(), context.nomad(), inside=False):
            return Client(login)
        raise UsageError("the cluster has no cloud", cure="Deploy one: bob deploy cloud")

    return Scene(
        User(requester(), Role.ADMIN),
        context.management(),
        lambda: cluster_records.sense(
            {each: context.consul(each) for each in context.networks}, context.nomad()
        ),
        lambda: vms.Tracker().read(api()),
        cache(lambda: projects.read(api())),
        api=api,
    )


def build(action: str, /, **fields: Any) -> Action:
    """Validate an action's fields. Raises `UsageError`, which names the first bad one."""
    from pydantic import ValidationError

    from bob.actions.registry import ACTIONS

    try:
        return ACTIONS[action](**fields)
    except ValidationError as error:
        first = error.errors()[0]
        name = str(first["loc"][0]).replace("_", "-")
        reason = first["msg"].removeprefix("Value error, ")
        raise UsageError(f"{name}: {reason}", cure="See the command's --help.") from None


def act(cluster: str | None, action: str, /, *, yes: bool = True, **fields: Any) -> Result:
    """Perform an action that needs no operation, after a confirmation unless `yes`."""
    from bob.actions.performing import perform

    built, scene = build(action, **fields), scene_of(cluster)
    if not yes:
        preview = perform(built, scene, dry_run=True)
        console.confirm(printable(" ".join([*preview.warnings, f"{preview.title}?"])), yes=False)
    result = perform(built, scene, dry_run=False)
    for line in result.log:
        tell(line)
    console.err.print(printable(f"Done: {result.title}"), markup=False, emoji=False)
    return result


def operate(options: Options, action: str, /, **fields: Any) -> None:
    """Perform an action that starts an operation: check, confirm, submit and watch it."""
    from bob.actions.performing import perform
    from bob.operations.kind import refuse_guarded
    from bob.operations.record import ConsulStore

    built, scene, accepted = (
        build(action, **fields),
        scene_of(options.cluster),
        options.accept or (),
    )
    preview = perform(built, scene, accepted, dry_run=True)
    refuse_guarded(preview.checks, accepted)
    for each in preview.warnings:
        warn(each)
    console.confirm(printable(f"{preview.title}?"), yes=options.yes)
    ident = perform(built, scene, accepted, dry_run=False).operation
    options.watch(load_context(options.cluster), ConsulStore(scene.consul).read(ident)[0])


def show(
    name: str,
    rows: Sequence[Mapping[str, Any]],
    output: Format,
    titles: str,
    cells: Iterable[Iterable[object]],
) -> None:
    """Print rows as JSON under `name`, or as a table. `titles` are separated by commas."""
    drawn = table(titles.split(", "), cells) if rows else f"There are no {name.replace('-', ' ')}."
    console.emit(
        {"schema": f"bob/{name}/1", name.replace("-", "_"): rows},
        output,
        lambda: console.out.print(drawn),
    )
