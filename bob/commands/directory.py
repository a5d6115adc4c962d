"""`bob directory`: connect LDAP or Active Directory."""

from __future__ import annotations

from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import typer

from bob.commands._actions import act, scene_of, show
from bob.commands._cloud import tell
from bob.commands._cluster import ClusterOption
from bob.commands._passphrase import ask_secret
from bob.console import Format, OutputOption, YesOption
from bob.errors import UsageError

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="A short name, like corp.")]

app = typer.Typer(no_args_is_help=True, help="Connect LDAP or Active Directory.")


def register(parent: typer.Typer) -> None:
    """Add `bob directory`."""
    parent.add_typer(app, name="directory")


@app.command()
def add(
    name: NameArgument,
    urls: Annotated[
        list[str],
        typer.Argument(metavar="URL...", help="ldaps://HOST, or ldap://HOST for StartTLS."),
    ],
    bind_dn: Annotated[
        str, typer.Option(metavar="DN", help="A read-only account. Prompts for its password.")
    ],
    ca: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Its CA, unless that is a public one.")
    ] = None,
    mapped: Annotated[
        list[str] | None,
        typer.Option("--map", metavar="GROUP=ROLE:PROJECT", help="Gives a group a role."),
    ] = None,
    base: Annotated[
        str, typer.Option(metavar="DN", help="Default: the one that the server names.")
    ] = "",
    user_base: Annotated[str, typer.Option(metavar="DN", help="Where the users are.")] = "",
    group_base: Annotated[str, typer.Option(metavar="DN", help="Where the groups are.")] = "",
    only: Annotated[
        str,
        typer.Option("--filter", metavar="FILTER", help="Only users that match this LDAP filter."),
    ] = "",
    name_attribute: Annotated[
        str, typer.Option(metavar="NAME", help="Default: uid, or sAMAccountName.")
    ] = "",
    check: Annotated[bool, typer.Option("--check", help="Only test it.")] = False,
    cluster: ClusterOption = None,
) -> None:
    """Test a directory, show whom it has, and connect it. A rerun replaces its settings."""
    from bob.identity.probing import read_ca

    trust = ""
    if ca:
        try:
            with ca.open("rb") as file:
                trust = read_ca(file.read(2**20))
        except OSError as error:
            raise UsageError(f"cannot read {ca}: {error.strerror}") from None
    act(
        cluster,
        "add-directory",
        name=name,
        urls=" ".join(urls),
        bind_dn=bind_dn,
        password=ask_secret(f"Password of {bind_dn}", twice=False),
        ca=trust,
        map="\n".join(mapped or ()),
        base=base,
        user_base=user_base,
        group_base=group_base,
        filter=only,
        name_attribute=name_attribute,
        check=check,
    )
    if not (mapped or check):
        tell(f"Next: bob role add member --group {name}/GROUP --project NAME")


@app.command()
def ls(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """List the directories, and test each server."""
    from bob.identity.directories import servers

    found = servers(scene_of(cluster).api())
    cells = ((e.directory, e.kind, e.url, e.error or "ok") for e in found)
    show("directories", [*map(asdict, found)], output, "DIRECTORY, KIND, SERVER, STATE", cells)


@app.command()
def rm(name: NameArgument, cluster: ClusterOption = None, yes: YesOption = False) -> None:
    """Remove a directory, with its users' roles and tokens. It need not be reachable."""
    act(cluster, "remove-directory", yes=yes, name=name)
