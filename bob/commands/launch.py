"""`bob launch`: a virtual machine, up to the line that logs in to it."""

from __future__ import annotations

import re
import time
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer
from rich.markup import escape

from bob import console
from bob.commands import _storage_gate
from bob.commands._cluster import ClusterOption, load_context, openstack_environment
from bob.console import Format, OutputOption
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.cloud.launch import Machine
    from bob.cloud.ssh_key import Key
    from bob.state.operator_context import Context

SCHEMA = "bob/launch/1"
MOST = 50  # started by one command
_MEMORY = re.compile(r"([0-9]+(?:\.[0-9]+)?) *(?:(G)(?:i?B)?|(M)(?:i?B)?)?", re.IGNORECASE)


def launch(
    name: Annotated[str, typer.Argument(help="The VM's name. Default: vm1, vm2 …")] = "",
    cores: Annotated[int, typer.Option(min=1, max=512, help="The number of vCPUs.")] = 1,
    memory: Annotated[str, typer.Option(metavar="SIZE", help="Memory, like 4GB or 512MB.")] = "2GB",
    disk: Annotated[int, typer.Option(min=1, metavar="GB", help="The size of the root disk.")] = 10,
    image: Annotated[
        str, typer.Option(metavar="NAME", help="The image; see bob images add. Default: Debian.")
    ] = "",
    key: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE", help="Your SSH key. Default: the one in ~/.ssh, created if missing."
        ),
    ] = None,
    user_data: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="A script or #cloud-config for the first boot."),
    ] = None,
    opened: Annotated[
        list[int] | None,
        typer.Option("--open", metavar="PORT", help="A TCP port to open, like 80."),
    ] = None,
    network: Annotated[
        str,
        typer.Option(
            metavar="NAME", help="A network from `bob network ls`. Default: the inventory's."
        ),
    ] = "",
    count: Annotated[int, typer.Option(min=1, max=MOST, help="The number of VMs.")] = 1,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Boot a VM and wait until SSH login works."""
    from bob.cloud import launch as work
    from bob.cloud import networks
    from bob.cloud.connection import connected
    from bob.cloud.defaults import Size
    from bob.cloud.first_use import ready
    from bob.cloud.ssh_key import own_key
    from bob.state.cluster_records import ClusterRecords

    size = Size(cores, parse_memory(memory), disk)
    content = _read(user_data)
    if wrong := [port for port in opened or () if not 0 < port < 65536]:
        raise UsageError(f"--open {wrong[0]} is not a port", cure="Ports are 1 to 65535.")
    began = time.monotonic()
    with console.err.status("querying the cloud") as status:
        context = load_context(cluster)
        on_ceph = _storage_gate.check_storage(context)
        own = own_key(key, Path.home(), _note)
        with connected(login(context)) as cloud:
            software_checksums = ready(context, cloud, status.update)
            chosen = networks.choose(cloud, ClusterRecords(context.consul()).cluster(), network)
            taken = {each.name for each in cloud.compute.servers(all_projects=True, details=False)}
            names = work.free_names(name, count, taken)
            found = work.wanted_image(cloud, image, size, status.update)
            request = work.LaunchRequest(
                names, size, own, content, tuple(opened or ()), software_checksums, on_ceph
            )
            servers = work.start(cloud, request, found, chosen, _warn)
            if output is Format.TEXT:
                for each in names:
                    console.out.print(f"{each}: {work.title(found)}, {size}, your key {own.name}")
            made: list[dict[str, Any]] = []
            for server in servers:
                machine = work.await_running(cloud, server, status.update)
                started = time.monotonic() - began
                machine = work.with_address(cloud, machine, chosen, status.update)
                tried = work.await_login(machine, own, status.update)
                made.append(_row(machine, own, started, time.monotonic() - began, tried))
                if output is Format.TEXT:
                    _draw(made[-1])
    console.emit({"schema": SCHEMA, "machines": made}, output, lambda: None)


def parse_memory(text: str) -> int:
    """MiB of a text like 2, 2GB or 512MB. Raises `UsageError`."""
    found = _MEMORY.fullmatch(text.strip())
    size = float(found[1]) * (1 if found[3] else 1024) if found else 0
    if size < 64 or size != int(size):
        raise UsageError(f"--memory {text!r} is not a size", cure="Write it like 4GB or 512MB.")
    return int(size)


def login(context: Context) -> dict[str, str]:
    """Of OpenStack's user admin. Raises `UsageError` when there is no cloud."""
    try:
        return openstack_environment(context)
    except UsageError as error:
        raise UsageError(
            f"the cluster {context.cluster} has no reachable cloud: {error.message}",
            cure="Deploy one: bob deploy cloud",
        ) from error


def _read(file: Path | None) -> bytes:
    from bob.cloud.launch import check_user_data

    if file is None:
        return b""
    try:
        content = file.expanduser().read_bytes()
    except OSError as error:
        raise UsageError(
            f"cannot read {file}: {error.strerror}", cure="Give the path of a file."
        ) from error
    check_user_data(content, str(file))
    return content


def _warn(text: str) -> None:
    console.err.print(f"[yellow]warning:[/] {escape(text)}")


def _note(text: str) -> None:
    console.err.print(text, markup=False)


def _row(
    machine: Machine, key: Key, started: float, answered: float, tried: bool
) -> dict[str, Any]:
    """`started`: seconds until it ran; `answered`: until one could log in."""
    from bob.cloud.launch import ssh_line

    return {
        "name": machine.name,
        "id": machine.id,
        "host": machine.host,
        "address": machine.address,
        "ssh": ssh_line(machine, key),
        "tried": tried,
        "started": round(started, 1),
        "answered": round(answered, 1),
    }


def _draw(row: dict[str, Any]) -> None:
    answers = "is reachable at" if row["tried"] else "has the address"
    line = f"{row['name']} is running on {row['host']} and {answers} {row['address']}."
    console.out.print(f"{line:60} {row['answered']:.0f} s", markup=False)
    if not row["tried"]:
        console.err.print("[dim]SSH login was not tested: your key needs its passphrase.[/]")
    console.out.print(f"  {row['ssh']}", markup=False)
