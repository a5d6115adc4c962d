"""`bob env`: throwaway environments."""

from __future__ import annotations

import time
from dataclasses import asdict
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console, durations
from bob.commands import _vm_options as vm
from bob.commands import _vm_view
from bob.commands._cloud import connect, tell
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._operation import Options, follow, operation
from bob.commands._tables import table
from bob.console import Format, OutputOption
from bob.errors import UsageError
from bob.vms import values

if TYPE_CHECKING:
    from bob.environments.record import Environment
    from bob.vms.machines import Machine

SCHEMA, RUN_SCHEMA = "bob/env/1", "bob/env-run/1"
NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The environment.")]

app = typer.Typer(no_args_is_help=True, help="Manage groups of VMs that expire.")


def register(parent: typer.Typer) -> None:
    """Add `bob env`."""
    parent.add_typer(app, name="env")


@app.command()
def add(
    name: NameArgument,
    image: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME", help="Like debian,ubuntu. The VMs take them in turn."),
    ] = None,
    count: Annotated[
        int | None, typer.Option(min=1, help="The number of VMs. Default: one for each image.")
    ] = None,
    ttl: Annotated[str, typer.Option(metavar="TIME", help="When it is deleted.")] = "8h",
    cores: vm.CoresOption = 1,
    memory: vm.MemoryOption = "2GB",
    disk: vm.DiskOption = "10GB",
    key: vm.KeyOption = None,
    user_data: vm.UserDataOption = None,
    opened: vm.OpenOption = None,
    network: vm.NetworkOption = "",
    no_wait: vm.NoWaitOption = False,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Create an environment, and wait until SSH login works."""
    from bob.cloud.defaults import Size
    from bob.cloud.user_data import read
    from bob.environments import record, workstation
    from bob.operations.record import Request
    from bob.vms import guest_ssh
    from bob.vms.launch import LaunchRequest
    from bob.vms.nics import Nic

    workstation.check_name(name)
    images, seconds = (
        values.split(image) or [""],
        durations.parse_seconds(ttl, "--ttl", record.LONGEST),
    )
    if not len(images) <= (count := count or len(images)) <= record.MOST:
        raise UsageError(
            f"--count is the total, from {len(images)} to {record.MOST}", cure="Correct it."
        )
    size = Size(cores or 1, values.parse_memory(memory), values.parse_disk(disk))
    content, ports = read(user_data), values.parse_ports(opened)
    context, own = load_context(cluster), vm.ssh_key(key)
    with connect(context, writes=True) as session:
        (chosen,), checksums = session.networks([network])
        request = LaunchRequest(
            (name,) * count,
            size,
            (Nic(chosen),),
            own,
            content,
            ports,
            software_checksums=checksums,
            on_ceph=session.on_ceph,
        )
        new = workstation.describe(session, name, request, images, seconds)
        workstation.store(context.management(), new)
        guest_ssh.remember_key(own, new.label)
        follow(context, Request("scale-env", name, {"id": new.id, "count": count}))
        found = workstation.vms(session.cloud, new)
        for machine in () if no_wait else found:
            guest_ssh.await_login(machine, own, session.say)
    _show(new.model_copy(update={"count": count}), found, output)


@app.command()
def ls(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """List the environments."""
    from bob.environments.record import listed

    _list(listed(load_context(cluster).consul()), output)


@app.command()
def show(
    name: NameArgument, cluster: ClusterOption = None, output: OutputOption = Format.TEXT
) -> None:
    """Show an environment's VMs, and when it expires."""
    _show(*_find(cluster, name), output)


@app.command()
def extend(
    name: NameArgument,
    by: Annotated[str, typer.Argument(metavar="TIME", help="How much longer, like 4h.")],
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Postpone an environment's expiry."""
    from bob.environments import record, workstation

    seconds = durations.parse_seconds(by, "TIME", record.LONGEST)
    consul = load_context(cluster).management()
    workstation.extend(consul, record.find(consul, name), seconds)
    _list([record.find(consul, name)], output)


@app.command()
@operation()
def scale(
    name: NameArgument,
    count: Annotated[int, typer.Argument(metavar="N", min=0, help="The number of VMs.")],
    *,
    options: Options,
) -> None:
    """Grow or shrink an environment. The VMs with the highest numbers go first."""
    from dataclasses import replace

    from bob.environments import record

    known = record.find(load_context(options.cluster).consul(), name)
    replace(options, yes=options.yes or count >= known.count).run(
        "scale-env",
        name,
        params={"id": known.id, "count": count},
        question=f"Delete {known.count - count} of the VMs of {name}?",
    )


@app.command()
@operation()
def rm(name: NameArgument, *, options: Options) -> None:
    """Delete an environment with its VMs, volumes, snapshots and addresses."""
    from bob.environments import record
    from bob.state.cluster_records import ClusterRecords

    consul = load_context(options.cluster).management()
    known = record.find(consul, name)

    def mark() -> None:
        record.update(ClusterRecords(consul), known, lambda _: {"removing": True})

    options.run(
        "remove-env",
        name,
        params={"id": known.id},
        prepare=None if known.removing else mark,
        question=f"Delete {name} with all its data?",
    )


@app.command()
def run(
    name: NameArgument,
    command: Annotated[list[str], typer.Argument(metavar="-- COMMAND...", help="What to run.")],
    deadline: Annotated[str, typer.Option(metavar="TIME", help="How long to wait.")] = "1h",
    key: vm.IdentityOption = None,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Run a command on all VMs in parallel, and exit with the highest status."""
    from bob.environments import running

    seconds, results = durations.parse_seconds(deadline), []
    known, found = _find(cluster, name)
    if not found:
        raise UsageError(f"{name} has no VMs", cure=f"bob env scale {name} 1")
    for each in running.run(found, vm.remote_command(command), key, known.label, seconds):
        results.append(each)
        if output is Format.TEXT:
            status = f"\nexit status {each.code}" if each.code else ""
            for text, err in (
                (each.stdout, False),
                ((each.stderr.rstrip() + status).strip(), True),
            ):
                for line in text.splitlines():
                    typer.echo(f"{each.name}: {line}", err=err)
    view = {"schema": RUN_SCHEMA, "results": [asdict(each) for each in results]}
    console.emit(view, output, lambda: None)
    raise typer.Exit(max(each.code for each in results))


def _find(cluster: str | None, name: str) -> tuple[Environment, list[Machine]]:
    from bob.environments import record, workstation

    context = load_context(cluster)
    known = record.find(context.consul(), name)
    with connect(context) as session:
        return known, workstation.vms(session.cloud, known)


def _row(known: Environment) -> dict[str, Any]:
    fields = known.model_dump(include={"name", "count", "expires", "removing"})
    return {**fields, "project": known.project}


def _expiry(known: Environment) -> str:
    if known.is_over(now := time.time()):
        return "is being removed"
    return (
        f"expires in {durations.rounded(known.expires - now)}, {durations.timestamp(known.expires)}"
    )


def _list(found: list[Environment], output: Format) -> None:
    drawn = table(("NAME", "VMS", "STATE"), ((e.name, e.count, _expiry(e)) for e in found))
    view = {"schema": SCHEMA, "environments": list(map(_row, found))}
    console.emit(view, output, lambda: console.out.print(drawn))


def _show(known: Environment, found: list[Machine], output: Format) -> None:
    def draw() -> None:
        tell(f"{known.name} {_expiry(known)}.")
        _vm_view.draw_table(found)

    rows = list(map(_vm_view.row, found))
    console.emit({"schema": SCHEMA, "environments": [_row(known)], "machines": rows}, output, draw)
