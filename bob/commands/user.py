"""`bob user`: manage OpenStack users and their passwords."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from bob import console
from bob.commands import project as projects
from bob.commands._actions import ROLES, GroupOption, act, build, scene_of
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
NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The user, or DIRECTORY/NAME.")]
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
    role: Annotated[str, typer.Option("--role", metavar="ROLE", help=ROLES)] = "member",
    email: Annotated[str, typer.Option(metavar="ADDRESS", help="For notices of requests.")] = "",
) -> None:
    """Give a colleague a login, a project with a quota and a network, and a clouds.yaml."""
    from bob.actions import direct, roles
    from bob.actions.model import command
    from bob.identity.roles import OF_PROJECTS, Role
    from bob.projects import users

    users.check_name(name)
    build("add-user", name=name, role=role, email=email)
    limits, context = values.quota(cores, memory, disk, None), load_context(cluster)
    handout = _handout(context, name, file)
    roles.prepare(context.management(), Role(role))
    line = command("user", "add", name, role=role, project=project, department=department)
    with connect(context) as session, direct.logged(session, f"Add the user {name}", line):
        if not any(session.cloud.identity.users(name=name)):
            handout.check()
        if role in OF_PROJECTS:
            found = projects.ensure(session, project or name, department, limits)
        else:
            found = users.home(session.cloud, Role(role), project, department)
        new = users.add(session.cloud, name, found, handout, Role(role), email)

    def draw() -> None:
        what = "is a member of" if role == Role.MEMBER else f"has the role {role}, and logs in to"
        tell(f"{name} {what} the project {found.name}.")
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
    cells = (
        (r["name"], ", ".join(r["projects"]), r["totp"], "active" if r["enabled"] else "disabled")
        for r in rows
    )
    drawn = table(("USER", "PROJECTS", "TOTP", "STATE"), cells)
    console.emit({"schema": SCHEMA, "users": rows}, output, lambda: console.out.print(drawn))


@app.command()
def password(
    name: NameArgument,
    file: FileOption = None,
    cluster: ClusterOption = None,
    yes: YesOption = False,
) -> None:
    """Give a user a new password and clouds.yaml, and revoke their API tokens.

    For admin it prompts, or reads stdin.
    """
    from bob.actions import direct
    from bob.actions.model import command
    from bob.commands.config import set_values
    from bob.identity import accounts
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
        api = scene_of(cluster).api()
        _tell_revoked(accounts.revoke_credentials(api, accounts.find(api, name)))
        return
    users.check_name(name)
    context = load_context(cluster)
    handout = _handout(context, name, file)
    with connect(context) as session:
        user = naming.find(session.cloud, "user", name, naming.DEFAULT)
        console.confirm(f"Replace the password of {name}?", yes=yes)
        with direct.logged(
            session, f"Reset the password: {name}", command("user", "password", name)
        ):
            _tell_revoked(users.reset_password(session.cloud, user, handout))
    _hand_over(name, handout)


@app.command()
def rm(
    name: NameArgument,
    cluster: ClusterOption = None,
    yes: YesOption = False,
) -> None:
    """Delete a user. The project keeps its VMs."""
    from bob.actions import direct
    from bob.actions.model import command
    from bob.projects import naming, users

    users.check_name(name)
    with connect(load_context(cluster)) as session:
        user = naming.find(session.cloud, "user", name, naming.DEFAULT)
        console.confirm(f"Delete the user {name}?", yes=yes)
        with direct.logged(session, f"Delete: {name}", command("user", "rm", name)):
            users.remove(session.cloud, user)
    tell(f"{name} deleted. SSH keys inside VMs stay valid.")


@app.command()
def disable(name: NameArgument, cluster: ClusterOption = None, yes: YesOption = False) -> None:
    """Lock a user out: sessions end within a minute, and API tokens are deleted."""
    act(cluster, "disable-user", yes=yes, user=name)


@app.command()
def enable(name: NameArgument, cluster: ClusterOption = None) -> None:
    """Let a disabled user log in again."""
    act(cluster, "enable-user", user=name)


@app.command("email")
def set_email(
    name: NameArgument,
    address: Annotated[str, typer.Argument(help="Default: none.")] = "",
    cluster: ClusterOption = None,
) -> None:
    """Set a local user's mail address, for notices of requests and budgets."""
    act(cluster, "set-email", user=name, email=address)


@app.command()
def require_totp(
    name: NameArgument = "",
    group: GroupOption = "",
    everyone: Annotated[
        bool, typer.Option("--everyone", help="All but admin and the services.")
    ] = False,
    off: Annotated[bool, typer.Option("--off", help="Remove this requirement.")] = False,
    cluster: ClusterOption = None,
    yes: YesOption = False,
) -> None:
    """Require a second factor. Users set it up at their next login to the web console."""
    act(cluster, "require-totp", yes=yes, user=name, group=group, everyone=everyone, off=off)


@app.command()
def reset_totp(name: NameArgument, cluster: ClusterOption = None, yes: YesOption = False) -> None:
    """Remove the second factor of a user who has lost it."""
    act(cluster, "reset-totp", yes=yes, user=name)


def _tell_revoked(count: int) -> None:
    if count:
        tell(f"API tokens, EC2 keys and trusts revoked: {count}.")


def _handout(context: Context, name: str, file: Path | None) -> Handout:
    from bob.projects.users import Handout

    return Handout(
        (file or Path(f"{name}-clouds.yaml")).expanduser(), context.cluster, login(context)
    )


def _hand_over(name: str, handout: Handout) -> None:
    from bob.projects.clouds_file import USUAL

    tell(f"Give {handout.file} to {name}, to save as {USUAL}. Then: bob launch")
    tell("It holds the password, which is also for the web console and Horizon.")
