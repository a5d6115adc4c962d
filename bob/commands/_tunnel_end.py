"""The manager side of `bob tunnel`: a single host, or a cluster that runs `tunnel-end`."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from rich.markup import escape

from bob import console
from bob.commands._cluster import ClusterOption, load_context
from bob.console import Format, OutputOption, YesOption
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.state.operator_context import Context
    from bob.tunnels.manager import End

INVITATION_SCHEMA = "bob/tunnel-invitation/1"
FolderOption = Annotated[
    Path,
    typer.Option(
        "--folder", envvar="BOB_TUNNEL", metavar="DIR", help="The manager's state directory."
    ),
]
ManagerOption = Annotated[
    str | None,
    typer.Option(
        "--cluster",
        envvar="BOB_CLUSTER",
        metavar="NAME",
        help="The manager, if it is a cluster. Default: this host, or the current cluster.",
    ),
]
FOLDER = Path("/var/lib/bob-tunnel")
NO_END = (
    "Run this as root on the manager's host or, if the manager is a cluster, on its workstation. "
    "To set one up: bob tunnel serve ADDRESS, or bob deploy tunnel-end"
)


def serve(
    address: Annotated[
        str,
        typer.Argument(metavar="ADDRESS", help="The DNS name or address that clusters connect to."),
    ],
    domain: Annotated[
        str | None,
        typer.Option(
            metavar="NAME", help="The parent domain of the clusters' names. Default: ADDRESS."
        ),
    ] = None,
    port: Annotated[int, typer.Option(min=1, max=65535, help="The SSH port for clusters.")] = 2222,
    web_port: Annotated[
        int | None,
        typer.Option(min=1, max=65535, help="The port for users. Default: 443, or 80 without TLS."),
    ] = None,
    certificate: Annotated[
        Path | None, typer.Option(metavar="FILE", help="The TLS certificate with its chain (PEM).")
    ] = None,
    key: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Its private key, if that is a separate file."),
    ] = None,
    listen: Annotated[str, typer.Option(metavar="IP", help="Listen on this address only.")] = "",
    foreground: Annotated[
        bool, typer.Option("--foreground", help="Run in the foreground, not as a systemd unit.")
    ] = False,
    folder: FolderOption = FOLDER,
) -> None:
    """Make this host a manager that clusters connect to.

    Run it again to apply new settings, like a renewed certificate.
    """
    from bob.tunnels import manager_host
    from tunnel.clusters import Settings

    manager_host.refuse_wrong_names(address, domain or address)
    pem = b"\n".join(_read(file) for file in (certificate, key) if file) or None
    settings = Settings.of(
        address=address,
        port=port,
        domain=domain or "",
        web_port=web_port or 0,
        certificate=str(folder / manager_host.CERTIFICATE) if pem else "",
        listen=listen,
    )
    changed = manager_host.prepare(settings, pem, folder, manager_host.USER)
    example = settings.public("NAME")
    if foreground:
        command = manager_host.foreground(folder, manager_host.USER)
        os.execvp(command[0], command)  # noqa: S606 - a list made here
    manager_host.start_unit(settings, folder, manager_host.USER, anew=changed)
    console.out.print(
        f"Clusters connect to {escape(address)}, port {port}; users reach them at "
        f"{example}.\nNext: bob tunnel invite NAME"
    )


def _read(file: Path) -> bytes:
    try:
        return file.read_bytes()
    except OSError as error:
        raise UsageError(f"{file}: {error.strerror}", cure="Give the path of a PEM file.") from None


def end_of(folder: Path, cluster: str | None) -> End:
    """Find the manager: the named cluster, otherwise this host, otherwise the default cluster.

    Raises `UsageError` if there is none.
    """
    from bob.tunnels.manager import Folder, is_end

    if not cluster and is_end(folder):
        return Folder(folder)
    if end := around(folder, cluster)[1]:
        return end
    raise UsageError(
        f"the cluster has no tunnel-end service, and this host has no readable {folder}",
        cure=NO_END,
    )


def around(folder: Path, cluster: str | None) -> tuple[Context | None, End | None]:
    """Return the cluster's context and the manager (see `end_of`).

    Either may be None. Raises `UsageError` if neither exists.
    """
    from bob.tunnels.manager import Folder, Hosts, is_end

    here = Folder(folder) if is_end(folder) else None
    try:
        context = load_context(cluster)
    except UsageError as error:
        if cluster or not here:
            raise UsageError(error.message, cure=NO_END) from None
        return None, here
    hosts = Hosts(context.management(), context.nomad().variables)
    return context, hosts if (cluster or not here) and hosts.deployed() else here


def invite(
    name: Annotated[
        str, typer.Argument(metavar="NAME", help="The cluster's name on this manager.")
    ],
    public: Annotated[
        str, typer.Option(metavar="HOST", help="Its public host name. Default: NAME.DOMAIN.")
    ] = "",
    again: Annotated[
        bool, typer.Option("--again", help="Invite a cluster that has already joined.")
    ] = False,
    folder: FolderOption = FOLDER,
    cluster: ManagerOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Print a one-time invitation, valid for an hour. Treat it like a password."""
    from bob.tunnels.manager import invite as make

    made = make(end_of(folder, cluster), name, public, again)
    view = {
        "schema": INVITATION_SCHEMA,
        "name": name,
        "public": made.public,
        "text": str(made),
    }

    def draw() -> None:
        sys.stdout.write(f"{made}\n")
        console.err.print(
            f"Within an hour, run this on the workstation of the cluster {escape(name)}: bob "
            f"tunnel join\nUsers will reach it at {escape(made.public)}"
        )

    console.emit(view, output, draw)


def remove(
    name: Annotated[str, typer.Argument(metavar="NAME", help="A cluster of this manager.")],
    folder: FolderOption = FOLDER,
    cluster: ManagerOption = None,
    yes: YesOption = False,
) -> None:
    """Revoke a cluster's access."""
    from bob.tunnels.manager import forget

    end = end_of(folder, cluster)
    console.confirm(f"Revoke the access of {name} to this manager?", yes=yes)
    forget(end, name)
    console.out.print(f"{escape(name)} removed.")


def take_over(
    former: Annotated[
        Path, typer.Argument(metavar="DIR", help="A copy of its /var/lib/bob-tunnel.")
    ],
    cluster: ClusterOption = None,
    yes: YesOption = False,
) -> None:
    """Move a single-host manager to this cluster, keeping its clusters.

    Run it before `bob deploy tunnel-end`.
    """
    from bob.commands._operation import follow
    from bob.operations.record import Request
    from bob.tunnels.manager import DEPLOY, SERVICE, Hosts, parameters

    context = load_context(cluster)
    hosts = Hosts(context.management(), context.nomad().variables)
    console.confirm(f"Make {context.cluster} take over the manager {former}?", yes=yes)
    settings = hosts.take_over(former)
    follow(context, Request("configure", SERVICE, {"values": parameters(settings)}))
    if settings.certificate:
        console.out.print(
            f"Put {escape(str(former / Path(settings.certificate).name))} on each host, then:\n"
            f"  bob config set {SERVICE} certificate=/etc/ssl/private/manager.pem"
        )
    console.out.print(
        f"Next: {DEPLOY}\nThen point {escape(settings.address)} to the VIP, and shut down the old "
        "host."
    )
