"""`bob init`: from bare hosts to a running cluster."""

from __future__ import annotations

import time
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from rich.markup import escape

from bob import console
from bob.commands._cluster import DEFAULT_FILE, FileOption, load_cluster
from bob.commands._operation import AcceptOption
from bob.commands._vm_network import parse_network
from bob.console import Format, OutputOption, YesOption
from bob.durations import elapsed as duration
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.bootstrap.context import InitContext, Look
    from bob.errors import BobError
    from bob.operations.record import StepRecord
    from inventory import Cluster

LOOKING = "preflight"  # the read-only step that runs every time


def init(
    hosts: Annotated[
        list[str] | None,
        typer.Argument(
            help="Bare hosts, as for ssh: root@10.0.0.11. Default: those in the inventory.",
            metavar="[HOST...]",
            show_default=False,
        ),
    ] = None,
    file: FileOption = DEFAULT_FILE,
    key: Annotated[
        Path | None,
        typer.Option(
            "--key", "-i", help="With HOST: the SSH key. Default: your agent and your keys."
        ),
    ] = None,
    cluster_name: Annotated[
        str | None,
        typer.Option("--cluster", help="With HOST: the cluster name. Default: c1.", metavar="NAME"),
    ] = None,
    vm_vlan: Annotated[
        int | None, typer.Option(metavar="ID", help="With HOST: put VMs on this VLAN, not on mgmt.")
    ] = None,
    vm_subnet: Annotated[
        str | None,
        typer.Option(metavar="CIDR", help="Its subnet; the first address is the gateway."),
    ] = None,
    vm_range: Annotated[
        str | None, typer.Option(metavar="FIRST-LAST", help="The address range that Bob assigns.")
    ] = None,
    vm_dhcp: Annotated[
        bool, typer.Option("--vm-dhcp", help="Your own DHCP server assigns the addresses.")
    ] = False,
    accept: AcceptOption = None,
    yes: YesOption = False,
    output: OutputOption = Format.TEXT,
    zone: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME=HOSTS", help="With HOST: a rack, like a=n1,n2 or 'b=node-2*'."),
    ] = None,
    bundle: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Install from this offline bundle, without a mirror."),
    ] = None,
) -> None:
    """Build a cluster from bare hosts, or resume an interrupted build.

    With HOST arguments, Bob inspects the hosts and writes the inventory. It never overwrites one.
    """
    from bob.bootstrap.run import begun
    from bob.bootstrap.run import init as run
    from bob.commands._discover import InitOptions, cluster_of
    from bob.offline import loading
    from bob.provision.install import Binary
    from bob.toolchain import packed
    from bob.toolchain.display import Display
    from bob.toolchain.options import options_of

    seen: Look | None = None
    network = None
    if vm_vlan is not None or vm_subnet or vm_range or vm_dhcp:
        network = parse_network("vms", vm_vlan, vm_subnet, vm_range, dhcp=vm_dhcp, prefix="--vm-")
    if bundle:
        with console.err.status("verifying the bundle"):
            bundle = loading.unpack(bundle)
    if hosts:
        zones, accepted = tuple(zone or ()), tuple(accept or ())
        options = InitOptions(cluster_name, key, network, zones, accepted, bundle)
        cluster, seen = cluster_of(hosts, file, options, yes=yes)
        alone = " on one host, without redundancy" if len(cluster.nodes) == 1 else ""
        console.confirm(f'Build cluster "{cluster.name}"{alone}?', yes=yes or begun(cluster))
    elif key or cluster_name:
        raise UsageError(
            "--key and --cluster apply only with HOST arguments; the inventory sets both"
        )
    elif zone:
        raise UsageError("--zone applies only with HOST arguments; the inventory has the zones")
    elif network:
        raise UsageError("--vm-vlan applies only with HOST arguments; the inventory has vm_network")
    else:
        cluster = _described(file)
        names = ", ".join(node.name for node in cluster.nodes)
        console.confirm(f"Build the cluster {cluster.name} on {names}?", yes=yes)
    began = time.monotonic()
    if bundle:
        loading.assign(cluster.name, bundle)
    bundle = loading.assigned(cluster.name)
    with Display(console.err) as display:
        tools = options_of(cluster).ensure(display)
    binaries = [Binary(tool.name, tool.sha256, packed(tool)) for tool in tools]
    with StepProgress() as progress:
        operation, context = run(
            cluster, binaries, progress, accept or (), progress.say, seen, bundle
        )
    for warning in context.warnings:
        if seen is None or warning not in seen.lines:
            console.err.print(f"[yellow]warning:[/] {escape(warning)}")
    changed = [name for name in progress.applied if name != LOOKING]
    seconds = round(time.monotonic() - began, 1)
    view = {
        "schema": "bob/init/1",
        "cluster": cluster.name,
        "operation": operation.id,
        "state": operation.state.value,
        "changed": changed,
        "seconds": seconds,
        "steps": [step.model_dump(mode="json") for step in operation.steps],
    }
    console.emit(view, output, lambda: _draw(context, changed=bool(changed), seconds=seconds))


def _described(file: Path) -> Cluster:
    """Load the inventory, with a getting-started hint if the default file does not exist."""
    if file == DEFAULT_FILE and not file.exists():
        raise UsageError(
            f"{file} does not exist, and no host was given",
            cure="List your bare hosts: bob init root@10.0.0.11 root@10.0.0.12 root@10.0.0.13. Or "
            "write the file yourself: bob inventory example > cluster.yaml",
        )
    return load_cluster(file)


def _draw(context: InitContext, *, changed: bool, seconds: float) -> None:
    cluster = context.cluster
    for line in context.mended:
        console.out.print(escape(line))
    if not changed:
        rest = (
            ": everything else was already set up."
            if context.mended
            else " is already set up; nothing to do."
        )
        console.out.print(f"[bold]{cluster.name}[/]{rest}")
        return
    hosts = f"{len(cluster.nodes)} host{'s' if len(cluster.nodes) > 1 else ''}"
    spare = f", {escape(context.spare)}" if context.spare else ""
    console.out.print(
        f"[bold]{cluster.name}[/] is healthy: {hosts}{spare}.    {duration(seconds)}\nNext: bob "
        "deploy cloud (OpenStack), bob service ls (other services), bob status"
    )


class StepProgress:
    """Prints each step that runs and its duration, with a spinner while it is in progress."""

    def __init__(self) -> None:
        self.applied: list[str] = []
        self._status = console.err.status("")
        self._began = 0.0

    def __enter__(self) -> StepProgress:
        return self

    def __exit__(self, *_: object) -> None:
        self._status.stop()  # also after a failure: the spinner hides the cursor

    def started(self, step: StepRecord, reason: str) -> None:
        self._began = time.monotonic()
        console.err.print(f"[bold]==>[/] {step.title}")
        self._status.update(escape(reason))
        self._status.start()

    def say(self, line: str) -> None:
        """Print a progress line for the current step."""
        console.err.print(f"    {escape(line)}")

    def retrying(self, step: StepRecord, error: BobError, delay: float) -> None:
        console.err.print(f"    {escape(str(error))}; retrying in {delay:g} s")

    def finished(self, step: StepRecord, applied: bool) -> None:
        self._status.stop()
        if applied:
            self.applied.append(step.name)
            console.err.print(f"    [green]done[/] in {time.monotonic() - self._began:.1f} s")
