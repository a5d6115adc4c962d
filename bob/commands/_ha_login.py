"""`bob ha nova`: manage the Nova credentials of the compute HA leader.

They are stored in Consul's KV store, readable only by servers. Like everything that operators put
under `bob/secret/`, they are written with the workstation's management token.
"""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer
from rich.markup import escape

from bob import console
from bob.commands._cluster import ClusterOption, load_context, openstack_environment
from bob.console import Format, OutputOption
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.state.operator_context import Context

SCHEMA = "bob/ha-nova/1"
VARIABLE = "OS_PASSWORD"


def nova(
    auth_url: Annotated[
        str | None, typer.Option(metavar="URL", help="Keystone's URL, if Bob did not deploy it.")
    ] = None,
    username: Annotated[str, typer.Option(help="A user with the admin role.")] = "admin",
    password_file: Annotated[
        Path | None,
        typer.Option(dir_okay=False, help=f"Default: {VARIABLE}, or a prompt."),
    ] = None,
    project: Annotated[str, typer.Option(help="The project to log in to.")] = "admin",
    domain: Annotated[
        str, typer.Option(help="The domain of the user and the project.")
    ] = "default",
    region: Annotated[str, typer.Option(help="The region of Nova.")] = "RegionOne",
    interface: Annotated[str, typer.Option(help="Which Nova endpoint to use.")] = "internal",
    ca: Annotated[
        Path | None, typer.Option(dir_okay=False, help="The CA of Keystone's certificate.")
    ] = None,
    check: Annotated[
        bool, typer.Option("--check", help="Only test the stored credentials.")
    ] = False,
    forget: Annotated[
        bool, typer.Option("--forget", help="Delete the stored credentials.")
    ] = False,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Test and store the Nova credentials for evacuation and live migration.

    Without --auth-url, it uses the OpenStack that Bob deployed.
    """
    from bob.clients.http import Unreachable
    from bob.keys import HA_NOVA_LOGIN_KEY
    from bob.services.openstack import login_of
    from computeha.leader.store import SECRET_SECONDS

    context = load_context(cluster)
    secrets = context.management().kv
    if forget:
        secrets.delete(HA_NOVA_LOGIN_KEY)
        _say(context, None, "The Nova credentials were deleted", output)
    elif check:
        entry = secrets.get(HA_NOVA_LOGIN_KEY)
        if entry is None:
            raise UsageError("no Nova credentials are stored", cure="Store them with: bob ha nova")
        login = entry.json()
        _try(context, login)
        _say(context, login, f"The credentials of {login['username']} work", output)
    else:
        login = (
            login_of(context.consul(), _environment(context))
            if auth_url is None
            else {
                "auth_url": auth_url,
                "username": username,
                "password": _password(password_file),
                "project": project,
                "user_domain": domain,
                "project_domain": domain,
                "region": region,
                "interface": interface.removesuffix("URL"),
                "ca": f"{_text(ca)}\n" if ca else "",
            }
        )
        try:
            _try(context, login)
        except Unreachable as error:  # servers may reach what the workstation cannot
            console.err.print(f"[yellow]warning:[/] not tested: {escape(error.message)}")
        secrets.put(HA_NOVA_LOGIN_KEY, json.dumps(login, indent=2))
        soon = f"the leader picks them up within {SECRET_SECONDS:.0f} s"
        _say(context, login, f"The credentials of {login['username']} are stored; {soon}", output)


def _environment(context: Context) -> dict[str, str]:
    """Return the `OS_*` variables for Bob's OpenStack. Raises `UsageError` without one."""
    try:
        return openstack_environment(context)
    except UsageError as error:
        raise UsageError(
            f"Bob has not deployed OpenStack on this cluster: {error}",
            cure="Give your own: bob ha nova --auth-url URL --username NAME",
        ) from error


def _try(context: Context, login: dict[str, Any]) -> None:
    """Test credentials by logging in and querying Nova's hosts.

    Raises `Refused` if they are wrong, and `Unreachable` if they cannot be tested. The cluster's
    internal endpoint is replaced with the public one, which the workstation can reach.
    """
    from bob.services.openstack import INSIDE, INSIDE_PLAIN
    from computeha.evacuation.nova import NovaApi

    if login["auth_url"] in (INSIDE, INSIDE_PLAIN):
        found = _environment(context)
        ca = Path(found["OS_CACERT"]).read_text(encoding="utf-8") if "OS_CACERT" in found else ""
        login = {**login, "auth_url": found["OS_AUTH_URL"], "interface": "public", "ca": ca}
    NovaApi(login).look("")  # requires the admin role


def _password(file: Path | None) -> str:
    """Read the password from a file, the environment or stdin; other users can see arguments."""
    if file is not None:
        return _text(file)
    if found := os.environ.get(VARIABLE):
        return found
    if sys.stdin.isatty():
        text: str = typer.prompt("Password", hide_input=True, err=True)
        return text
    return sys.stdin.readline().rstrip("\n")


def _text(file: Path) -> str:
    from inventory.document import NotText, read_secret

    try:
        return read_secret(file)
    except NotText as error:
        raise UsageError(f"{file}: {error}") from None


def _say(context: Context, login: dict[str, Any] | None, sentence: str, output: Format) -> None:
    """Print the result, omitting the password."""
    shown = {key: value for key, value in login.items() if key != "password"} if login else None
    view = {"schema": SCHEMA, "cluster": context.cluster, "login": shown, "done": sentence}
    console.emit(view, output, lambda: console.out.print(escape(f"{sentence}.")))
