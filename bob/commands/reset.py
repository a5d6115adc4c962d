"""`bob reset`: destroy a cluster and wipe its hosts."""

from __future__ import annotations

import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from rich.markup import escape

from bob import console
from bob.commands._cluster import ClusterOption, load_cluster
from bob.commands._operation import AcceptOption
from bob.console import Format, OutputOption
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.upkeep.reset.run import HostResult
    from inventory import Cluster

SCHEMA = "bob/reset/1"


def reset(
    name: Annotated[
        str | None,
        typer.Option(
            "--name",
            metavar="CLUSTER",
            help="The cluster's name, instead of typing it at the prompt.",
        ),
    ] = None,
    file: Annotated[
        Path | None,
        typer.Option(
            "--file",
            "-f",
            help="Also wipe the hosts of this inventory, like nodes that were removed while down.",
        ),
    ] = None,
    accept: AcceptOption = None,
    cluster: ClusterOption = None,
    yes: Annotated[
        bool, typer.Option("--yes", "-y", help="Has no effect: the name is still required.")
    ] = False,
    output: OutputOption = Format.TEXT,
) -> None:
    """Destroy the cluster and wipe all its hosts.

    It works by SSH, in any state of the cluster. The secrets are archived on the workstation.
    """
    from bob.state.operator_context import current_cluster
    from bob.upkeep.reset.run import reset as run

    known = _known(cluster or current_cluster(), file)
    _confirm(known, name)
    began = time.monotonic()
    with console.err.status(f"wiping {len(known.nodes)} hosts"):
        made = run(known, accept or (), _told)
    view = {
        "schema": SCHEMA,
        "cluster": known.name,
        "hosts": {
            host: {"outcome": result.outcome.value, "reason": result.reason}
            for host, result in made.hosts.items()
        },
        "kept": str(made.kept),
        "seconds": round(time.monotonic() - began, 1),
    }
    console.emit(
        view,
        output,
        lambda: console.out.print(
            f"Cluster [bold]{known.name}[/] was destroyed ({view['seconds']:g} s). Its secrets and "
            f"records: {made.kept}"
        ),
    )


def _known(name: str, file: Path | None) -> Cluster:
    from bob.upkeep.reset.run import inventory_of

    kept = inventory_of(name)
    given = load_cluster(file) if file else None
    if given and given.name != name:
        raise UsageError(
            f"{file} describes the cluster {given.name}, not {name}", cure="Pass the right file."
        )
    if kept is None or given is None:
        if found := kept or given:
            return found
        raise UsageError(
            f"the hosts of {name} are not known on this workstation", cure="Add: -f cluster.yaml"
        )
    names = {node.name for node in kept.nodes}
    others = tuple(node for node in given.nodes if node.name not in names)
    return kept.model_copy(update={"nodes": (*kept.nodes, *others)})


def _confirm(cluster: Cluster, name: str | None) -> None:
    """Require the cluster's name as confirmation, even with `--yes`. Raises `UsageError`."""
    hosts = ", ".join(node.name for node in cluster.nodes)
    console.err.print(
        f"[bold red]Everything[/] of the cluster {cluster.name} on {hosts} will be deleted: "
        "services, their data, Consul, Nomad, and the disks of Ceph with all VMs and volumes."
    )
    if name is None:
        if not sys.stdin.isatty():
            raise UsageError(
                "bob reset needs the cluster's name, and there is no terminal to prompt on",
                cure=f"Add: --name {cluster.name}",
            )
        name = typer.prompt("Type the name of the cluster", err=True)
    if name != cluster.name:
        raise UsageError(
            f"the cluster is {cluster.name}, not {name}; nothing was changed",
            cure="Choose another one with --cluster.",
        )


def _told(host: str, result: HostResult) -> None:
    reason = f": {escape(result.reason)}" if result.reason else ""
    console.err.print(f"  {host}: {result.outcome.value}{reason}")
