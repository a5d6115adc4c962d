"""`bob user`: manage OpenStack users and their passwords."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from bob import console
from bob.commands import project as projects
from bob.commands._cloud import connect, login, tell
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._tables import table
from bob.commands.project import DepartmentOption
from bob.console import Format, OutputOption, YesOption
from bob.vms import values

if TYPE_CHECKING:
    from bob.projects.users import Handout
    from bob.state.operator_context import Context

SCHEMA = "bob/user/1"
NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The user.")]
FileOption = Annotated[
    Path | None, typer.Option("--file", "-f", help="For the login. Default: NAME-clouds.yaml.")
]

app = typer.Typer(no_args_is_help=True, help="Manage users and their passwords.")


def register(parent: typer.Typer) -> None:
    """Add `bob user`."""
    parent.add_typer(app, name="user")


@app.command()
def add(
    name: NameArgument,
    project: Annotated[
        str, typer.Option(metavar="NAME", help="Created if missing. Default: the user's name.")
    ] = "",
    department: DepartmentOption = "",
    cores: projects.CoresOption = None,
    memory: projects.MemoryOption = None,
    disk: projects.DiskOption = None,
    file: FileOption = None,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Give a colleague a login, a project with a quota and a network, and a clouds.yaml."""
    from bob.projects import users

    users.check_name(name)
    limits, context = values.quota(cores, memory, disk, None), load_context(cluster)
    handout = _handout(context, name, file)
    with connect(context) as session:
        if not any(session.cloud.identity.users(name=name)):
            handout.check()
        found = projects.ensure(session, project or name, department, limits)
        new = users.add(session.cloud, name, found, handout)

    def draw() -> None:
        tell(f"{name} is a member of the project {found.name}.")
        if new:
            _hand_over(name, handout)
        else:
            tell(f"The password stays. For a new file: bob user password {name}")

    view = {"name": name, "project": found.name, "file": str(handout.file) if new else None}
    console.emit({"schema": SCHEMA, "user": view}, output, draw)


@app.command()
def ls(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """List the users and their projects."""
    from bob.projects import users

    with connect(load_context(cluster)) as session:
        rows = users.rows(session.cloud)
    cells = ((r["name"], ", ".join(r["projects"])) for r in rows)
    drawn = table(("USER", "PROJECTS"), cells)
    console.emit({"schema": SCHEMA, "users": rows}, output, lambda: console.out.print(drawn))


@app.command()
def password(
    name: NameArgument,
    file: FileOption = None,
    cluster: ClusterOption = None,
    yes: YesOption = False,
) -> None:
    """Give a user a new password and clouds.yaml. For admin it prompts, or reads stdin."""
    from bob.commands.config import set_values
    from bob.projects import naming, users

    if name == "admin":
        set_values(
            service="keystone",
            secret=["admin_password"],
            cluster=cluster,
            yes=yes,
            accept=None,
            detach=False,
            output=Format.TEXT,
        )
        return
    users.check_name(name)
    context = load_context(cluster)
    handout = _handout(context, name, file)
    with connect(context) as session:
        user = naming.find(session.cloud, "user", name, naming.DEFAULT)
        console.confirm(f"Replace the password of {name}?", yes=yes)
        users.reset_password(session.cloud, user, handout)
    _hand_over(name, handout)


@app.command()
def rm(
    name: NameArgument,
    cluster: ClusterOption = None,
    yes: YesOption = False,
) -> None:
    """Delete a user. The project keeps its VMs."""
    from bob.projects import naming, users

    users.check_name(name)
    with connect(load_context(cluster)) as session:
        user = naming.find(session.cloud, "user", name, naming.DEFAULT)
        console.confirm(f"Delete the user {name}?", yes=yes)
        users.remove(session.cloud, user)
    tell(f"{name} deleted. SSH keys inside VMs stay valid.")


def _handout(context: Context, name: str, file: Path | None) -> Handout:
    from bob.projects.users import Handout

    return Handout(
        (file or Path(f"{name}-clouds.yaml")).expanduser(), context.cluster, login(context)
    )


def _hand_over(name: str, handout: Handout) -> None:
    from bob.projects.clouds_file import USUAL

    tell(f"Give {handout.file} to {name}, to save as {USUAL}. Then: bob launch")
    tell("It holds the password, which is also for the web console and Horizon.")
