"""`bob sandbox`: a whole cluster of emulated hosts on one Linux machine."""

from __future__ import annotations

import subprocess
from contextlib import suppress
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands import _sandbox_fault
from bob.console import Format, OutputOption
from bob.errors import DeadlinePassed, UsageError

if TYPE_CHECKING:
    from bob.sandbox.record import Sandbox

SCHEMA = "bob/sandbox/1"
LEAST_CPUS = 0.1

NameOption = Annotated[str, typer.Option("--name", help="The sandbox.")]
NodeArgument = Annotated[str, typer.Argument(metavar="NODE", help="A host: n1, n2, …")]


def register(app: typer.Typer) -> None:
    """Add `bob sandbox`."""
    group = typer.Typer(
        no_args_is_help=True, help="Run emulated hosts on this machine (needs root)."
    )
    for command in (up, status, reinstall, save, load, down):
        group.command()(command)
    group.command(context_settings={"ignore_unknown_options": True})(shell)
    group.add_typer(_sandbox_fault.app, name="fault")
    app.add_typer(group, name="sandbox")


def up(
    nodes: Annotated[
        int | None,
        typer.Option(
            "--nodes", min=1, max=89, help="The total number of hosts; more adds hosts. Default: 3."
        ),
    ] = None,
    name: NameOption = "sandbox",
    layer: Annotated[
        list[str] | None,
        typer.Option(help="A read-only overlay for the hosts' image; the first is on top."),
    ] = None,
    share: Annotated[
        list[str] | None,
        typer.Option(help="A directory that all hosts share, as on a file server."),
    ] = None,
    bare: Annotated[
        bool, typer.Option("--bare", help="Minimal hosts: only Debian and SSH.")
    ] = False,
    debian: Annotated[
        str, typer.Option("--debian", metavar="RELEASE", help="bookworm or trixie.")
    ] = "bookworm",
    firewall: Annotated[
        bool, typer.Option("--firewall", help="Hosts accept only SSH and ping.")
    ] = False,
    resolved: Annotated[
        bool, typer.Option("--resolved", help="Hosts use systemd-resolved and a site DNS server.")
    ] = False,
    sudo: Annotated[
        bool, typer.Option("--sudo", help="Log in as the user admin with sudo, instead of root.")
    ] = False,
    one_nic: Annotated[
        bool, typer.Option("--one-nic", help="One network instead of three.")
    ] = False,
    compute_ha: Annotated[
        bool, typer.Option("--compute-ha", help="Enable compute HA in the inventory.")
    ] = False,
    reduced: Annotated[
        bool,
        typer.Option(
            "--reduced", help="For a reduced cloud: one network, one server, and compute HA."
        ),
    ] = False,
    cpus: Annotated[
        float | None,
        typer.Option(
            "--cpus",
            min=0,
            max=4096,
            metavar="N",
            help="The CPU quota of all hosts together, like 1 or 1.5; 0 removes it.",
        ),
    ] = None,
) -> None:
    """Start or extend a sandbox, and wait for SSH and Docker on every host.

    The hosts install packages through this machine's Debian mirror. Standard hosts already have a
    cloud's packages, and the layers of the images that this machine has built.
    """
    from bob import sandbox
    from bob.sandbox import cluster_file
    from bob.sandbox.equipment import Equipment

    chosen = Equipment(
        tuple(layer or ()),
        tuple(share or ()),
        bare,
        debian,
        firewall,
        resolved,
        sudo,
        one_nic or reduced,
        reduced=reduced,
    )
    equipment = chosen if chosen != Equipment() else None
    if cpus and not cpus >= LEAST_CPUS:
        raise UsageError(
            f"--cpus {cpus:g} is too little for the hosts", cure=f"Give {LEAST_CPUS} or more."
        )
    made = sandbox.up(name, nodes, say, equipment)
    if cpus is not None:
        made.limit_cpus(cpus)
    if compute_ha:
        cluster_file.ask_for_compute_ha(made.layout)
    console.err.print(f"Sandbox [bold]{name}[/] is up: {made.layout.nodes} hosts.")
    console.out.print(f"{made.layout.inventory}")


def down(
    name: NameOption = "sandbox",
    every: Annotated[bool, typer.Option("--all", help="All sandboxes on this machine.")] = False,
) -> None:
    """Remove a sandbox, its disks and its cluster's state."""
    from bob import sandbox
    from bob.sandbox import record
    from bob.upkeep.reset.run import forget

    hosts = {known.name: known.layout.mgmt_addresses for known in record.all_records()}
    for one in record.names() if every else [name]:
        if not sandbox.down(one, say):
            console.err.print(f"There is no sandbox {one}: nothing to do.")
        elif one in hosts and forget(one, hosts[one]):
            say(f"deleted the secrets and records of cluster {one}")


def save(
    name: NameOption = "sandbox",
    wait: Annotated[
        int,
        typer.Option(min=0, metavar="SECONDS", help="How long the hosts may take to power off."),
    ] = 180,
) -> None:
    """Save a stopped sandbox and its cluster's keys in the cache. Run `bob shutdown` first.

    It replaces an earlier copy of the same name.
    """
    from bob.sandbox import saved
    from bob.sandbox.record import Sandbox
    from bob.waiting import wait_for

    sandbox = Sandbox.load(name)
    if wait and saved.running_hosts(sandbox):
        say(f"waiting for the hosts to power off after: bob shutdown --cluster {name}")
        with suppress(DeadlinePassed):  # `saved.save` refuses if hosts are still running
            wait_for(lambda: not saved.running_hosts(sandbox), what="power-off", deadline=wait)
    console.out.print(f"{saved.save(sandbox, say)}")


def load(name: NameOption = "sandbox") -> None:
    """Recreate a saved sandbox and boot its hosts. The saved copy stays."""
    from bob.sandbox import saved

    made = saved.load(name, say)
    console.err.print(
        f"Sandbox [bold]{name}[/] is up. Follow its start: bob status --cluster {name}"
    )
    console.out.print(f"{made.layout.inventory}")


def reinstall(node: NodeArgument, name: NameOption = "sandbox") -> None:
    """Boot a host from an empty disk. Its data is lost."""
    from bob.sandbox import lifecycle
    from bob.sandbox.record import Sandbox

    sandbox = Sandbox.load(name)
    lifecycle.reinstall(sandbox, sandbox.node(node), say)


def shell(
    node: NodeArgument,
    command: Annotated[
        list[str] | None, typer.Argument(metavar="[-- COMMAND…]", help="The command to run.")
    ] = None,
    name: NameOption = "sandbox",
) -> None:
    """Open a root shell in a host, or run a command there."""
    from bob.sandbox.record import Sandbox

    ssh = Sandbox.load(name).ssh_command(node, command)
    raise typer.Exit(subprocess.run(ssh, check=False).returncode)


def status(name: NameOption = "sandbox", output: OutputOption = Format.TEXT) -> None:
    """Show the hosts, their power state and addresses, and the active faults."""
    from bob.sandbox.record import Sandbox

    view = describe(Sandbox.load(name))
    console.emit(view, output, lambda: _draw(view))


def describe(sandbox: Sandbox) -> dict[str, Any]:
    """Build the JSON view of a sandbox (schema `bob/sandbox/1`)."""
    from bob.sandbox.faults.actions import in_force

    return {
        "schema": SCHEMA,
        "name": sandbox.name,
        "inventory": str(sandbox.layout.inventory),
        "registry": sandbox.layout.registry_address,
        "shared_address": sandbox.layout.shared_address,
        "nodes": [
            {
                "name": node.name,
                "power": sandbox.power(node.name),
                "addresses": {name: node.addresses[name] for name in sandbox.equipment.networks},
                "bmc": node.bmc_address,
            }
            for node in sandbox.nodes
        ],
        "faults": [fault.model_dump(mode="json") for fault in in_force(sandbox)],
    }


def _draw(view: dict[str, Any]) -> None:
    from rich.table import Table

    colours = {"on": "green", "off": "dim", "hung": "red"}
    table = Table("host", "power", *view["nodes"][0]["addresses"], "bmc", box=None)
    for node in view["nodes"]:
        power = f"[{colours[node['power']]}]{node['power']}[/]"
        table.add_row(node["name"], power, *node["addresses"].values(), node["bmc"])
    console.out.print(table)
    console.out.print(f"inventory: {view['inventory']}")
    console.out.print(f"registry: {view['registry']}")
    console.out.print(f"free for the VIP: {view['shared_address']}")
    for fault in view["faults"]:
        console.out.print("fault: " + "  ".join(f"{key}={value}" for key, value in fault.items()))
    if not view["faults"]:
        console.out.print("no faults")


def say(line: str) -> None:
    """Print one line of progress."""
    console.err.print(f"[dim]{line}[/]")
