"""Access to a VM: `bob vm ssh`, `cp`, `console` and `password`."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Annotated

import typer

from bob import console
from bob.commands._cloud import CloudOption, tell, vm_of
from bob.commands._passphrase import ask_secret
from bob.commands._vm_options import IdentityOption, NameArgument, remote_command
from bob.errors import UsageError

LINES = 40
REMOTE = re.compile(r"([^/:]+):(.*)", re.DOTALL)


def ssh(
    name: Annotated[str, typer.Argument(metavar="[USER@]NAME", help="The VM.")],
    command: Annotated[
        list[str] | None, typer.Argument(metavar="[-- COMMAND...]", help="Default: a shell.")
    ] = None,
    key: IdentityOption = None,
    cluster: CloudOption = None,
) -> None:
    """Log in to a VM, or run a command there and exit with its status."""
    options, destination = _reach(cluster, name, key)
    _become("ssh", *options, destination, *(("--", remote_command(command)) if command else ()))


def cp(
    paths: Annotated[
        list[str],
        typer.Argument(metavar="SOURCE... TARGET", help="Local paths, and [USER@]NAME:PATH."),
    ],
    key: IdentityOption = None,
    cluster: CloudOption = None,
) -> None:
    """Copy files and directories to or from a VM."""
    remote = {each: found for each in paths if (found := REMOTE.fullmatch(each))}
    names = {found[1] for found in remote.values()}
    if len(paths) < 2 or len(names) != 1:
        raise UsageError(
            "name a source and a target, and exactly one VM", cure="Like: bob vm cp notes vm1:/tmp/"
        )
    options, destination = _reach(cluster, names.pop(), key)
    words = (f"{destination}:{remote[each][2]}" if each in remote else each for each in paths)
    _become("scp", "-r", *options, "--", *words)


def console_(
    name: NameArgument,
    lines: Annotated[
        int, typer.Option("--lines", "-n", min=1, help="How many of the last lines to show.")
    ] = LINES,
    web: Annotated[
        bool, typer.Option("--web", help="Print the URL of the graphical console instead.")
    ] = False,
    cluster: CloudOption = None,
) -> None:
    """Print the end of a VM's console log."""
    from bob.actions import direct
    from bob.actions.model import command

    with vm_of(cluster, name, writes=False) as (session, server):
        nova = session.cloud.compute
        if web:
            line = command("vm", "console", name, web=True)
            with direct.logged(session, f"Open the console: {server.name}", line, server):
                tell((nova.create_console(server, "novnc") or {}).get("url", ""))
            hint = f"A cloud image has no password until you set one: bob vm password {name}"
            console.err.print(hint, markup=False)
            return
        said = nova.get_server_console_output(server, length=lines) or {}
    console.out.print(said.get("output", "").rstrip(), markup=False)


def password(name: NameArgument, cluster: CloudOption = None) -> None:
    """Set the login user's password, for the console. Prompts, or reads a line from stdin."""
    from bob.actions import direct, vms
    from bob.vms.actions import set_password
    from bob.vms.machines import described

    with vm_of(cluster, name, writes=False) as (session, server):
        if not (new := ask_secret("New password")):
            raise UsageError("the password is empty", cure="Type one, or pipe it in.")
        with direct.changing(session, [server], vms.Password) as (server,):
            set_password(session, server, new)
        user = described(session.cloud, server).user or "root or Administrator"
    tell(f"Log in as {user}: bob vm console {name} --web")


def _reach(cluster: str | None, target: str, key: Path | None) -> tuple[list[str], str]:
    from bob.project_services.on_vms import reachable
    from bob.vms import guest_ssh, machines

    user, _, name = target.rpartition("@")
    with vm_of(cluster, name, writes=False) as (session, server):
        machine = reachable(session, machines.described(session.cloud, server))
    return guest_ssh.options(machine, key, server.key_name), guest_ssh.destination(machine, user)


def _become(*argv: str) -> None:
    os.execvp(argv[0], argv)  # noqa: S606 - the terminal, signals and exit status are ssh's own


COMMANDS = ssh, cp, console_, password
