"""`bob on`: run a command on a host, or forward its libvirt and Docker to the workstation."""

from __future__ import annotations

import os
import shlex
import signal
import subprocess
import sys
from typing import Annotated

import typer

from bob import console
from bob.commands._cluster import ClusterOption
from bob.errors import Temporary, UsageError


def on(
    node: Annotated[str, typer.Argument(metavar="NODE", help="The host.")],
    command: Annotated[
        list[str] | None, typer.Argument(metavar="[-- COMMAND...]", help="Default: a shell.")
    ] = None,
    forward: Annotated[
        bool,
        typer.Option(
            "--forward",
            help="Make its libvirt and Docker available here. COMMAND then runs locally.",
        ),
    ] = False,
    directory: Annotated[
        str,
        typer.Option("--dir", metavar="PATH", help="With --forward: mount it here, at $BOB_DIR."),
    ] = "",
    cluster: ClusterOption = None,
) -> None:
    """Run a command on a host as root, and exit with its status."""
    from bob.clients.ssh import logins
    from bob.state.operator_context import Context
    from bob.state.operator_refresh import refresh
    from bob.support import forwarding, remote

    if directory and not forward:
        raise UsageError("--dir needs --forward", cure=f"bob on {node} --forward --dir PATH")
    context = Context.load(cluster)  # no refresh: this must work while Consul is down
    if node not in (each.name for each in context.nodes):
        context = refresh(context)
    known = {each.name: each for each in logins(context.inventory(), context.folder)}
    if node not in known:
        raise UsageError(f"there is no node {node!r}", cure=f"Available: {', '.join(known)}.")
    with remote.connected(known[node]) as connection:
        if not forward:
            terminal = all(each.isatty() for each in (sys.stdin, sys.stdout, sys.stderr))
            raise typer.Exit(remote.run(connection, command or ["bash", "-l"], terminal=terminal))
        with forwarding.forwarded(connection, directory) as (variables, link):
            if command:
                raise typer.Exit(_locally(command, variables))
            for name, value in variables.items():
                typer.echo(f"export {name}={shlex.quote(value)}")
            console.err.print("Paste these into another shell. Ctrl-C ends the forwarding.")
            link.wait()
    raise Temporary(f"the connection to {node} was lost", cure="See: bob status")


def _locally(command: list[str], variables: dict[str, str]) -> int:
    signal.signal(signal.SIGINT, lambda *_: None)  # the child process handles Ctrl-C
    try:
        code = subprocess.call(command, env=os.environ | variables)
    except OSError as error:
        raise UsageError(
            f"cannot run {command[0]}: {error.strerror}", cure="Install it on this machine."
        ) from error
    return code if code >= 0 else 128 - code
