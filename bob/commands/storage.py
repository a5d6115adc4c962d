"""`bob storage`: inspect and repair Ceph."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Annotated, Any

import typer
from rich.markup import escape

from bob import console, units
from bob.commands import _storage_tiers
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._operation import Options, operation
from bob.console import Format, OutputOption
from bob.errors import Degraded, NotYet

if TYPE_CHECKING:
    from bob.storage.record import Storage
    from bob.storage.report import Report

STATUS_SCHEMA, EXPLAIN_SCHEMA = "bob/storage/1", "bob/storage-explain/1"

app = typer.Typer(no_args_is_help=True, help="Manage Ceph, tiers, and an existing NAS or SAN.")
app.add_typer(_storage_tiers.app, name="tier")
app.command()(_storage_tiers.attach)
app.command()(_storage_tiers.quota)


def register(parent: typer.Typer) -> None:
    """Add `bob storage …`."""
    parent.add_typer(app, name="storage")


@app.command()
def status(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """Show Ceph's health, redundancy, usage and recovery. Exits 9 if degraded."""
    name, storage, report = _read(cluster)
    view = _status_view(name, storage, report)
    console.emit(view, output, lambda: _draw_status(view))
    if not view["healthy"]:
        first = view["troubles"][0]
        raise Degraded(f"Ceph on {name}: {first['what']}", cure=first["cure"])


@app.command()
def explain(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """Show Ceph's own health checks, OSDs and placement group states."""
    name, storage, report = _read(cluster)
    view = {
        "schema": EXPLAIN_SCHEMA,
        "cluster": name,
        "fsid": storage.fsid,
        "report": report.model_dump(mode="json"),
    }
    console.emit(view, output, lambda: _draw_explanation(report))


@app.command("make-room")
@operation()
def make_room(*, options: Options) -> None:
    """Raise the full ratio of a full Ceph cluster, so that data can be deleted.

    VMs can write again too, so delete at once. The robot restores the ratio below 90% usage.
    """
    options.run(
        "make-room", "ceph", question="Raise Ceph's full ratio, so that data can be deleted?"
    )


@app.command()
@operation()
def place(
    pool: Annotated[str, typer.Argument(help="images, volumes or vms.")],
    device_class: Annotated[str, typer.Argument(metavar="CLASS", help="ssd, hdd or any.")],
    *,
    options: Options,
) -> None:
    """Move a pool to the SSDs, to the HDDs, or to all disks."""
    question = f"Move the pool {pool} to {device_class}?"
    options.run("place-pool", pool, params={"class": device_class}, question=question)


@app.command()
@operation()
def window(
    hours: Annotated[str, typer.Argument(help="Like '22:00-06:00 Europe/Berlin', or always.")],
    *,
    options: Options,
) -> None:
    """Confine rebalancing to some hours, in UTC by default. Repairs never wait for them."""
    span, _, zone = hours.strip().partition(" ")
    params = {"window": "" if span == "always" else span, "zone": zone.strip()}
    options.run("set-window", "ceph", params=params, question=f"Let Ceph rebalance {hours}?")


@app.command()
@operation()
def purge(*, options: Options) -> None:
    """Purge the OSDs of replaced disks and removed hosts now.

    The robot does this automatically once their data is fully replicated. No disk is erased.
    """
    options.run("purge-osds", "ceph", question="Purge the retired OSDs?")


@app.command()
@operation()
def recover(*, options: Options) -> None:
    """Rebuild the Ceph monitors from the OSDs, after all servers were reinstalled.

    Run `bob restore` first: the backup has the keys. No disk is erased. VMs that still run on
    Ceph are reset.
    """
    options.run("recover-storage", "ceph", question="Rebuild the monitors from the OSDs?")


def _read(cluster: str | None) -> tuple[str, Storage, Report]:
    """Return the cluster's name, storage record and latest Ceph report.

    Raises `UsageError` without Ceph, and `NotYet` before its first report.
    """
    from bob.errors import UsageError
    from bob.storage.report import latest

    context = load_context(cluster)
    storage, report = latest(context.consul())
    if storage is None:
        raise UsageError(
            f"the cluster {context.cluster} has no Ceph", cure="Deploy it: bob deploy ceph"
        )
    if report is None:
        raise NotYet(
            "Ceph is not ready yet, so its health is unknown",
            cure="Check the progress: bob op ls",
        )
    return context.cluster, storage, report


def _status_view(name: str, storage: Storage, report: Report) -> dict[str, Any]:
    from bob.storage.judging import judge

    judged = judge(report, storage, time.time())
    hosts = dict.fromkeys(osd.node for osd in storage.osds.values())
    return {
        "schema": STATUS_SCHEMA,
        "cluster": name,
        "healthy": judged.healthy,
        "seen": report.at,
        "may_fail": judged.fails,
        "repairs": judged.repairs or None,
        "troubles": [{"what": each.what, "cure": each.cure} for each in judged.troubles],
        "window": f"{storage.window} {storage.window_zone or 'UTC'}" if storage.window else None,
        "size": report.size,
        "used": report.used,
        "free": report.free,
        "pools": dict(report.pools),
        "hosts": [_host(host, report) for host in sorted({*hosts, *report.mons})],
    }


def _host(host: str, report: Report) -> dict[str, Any]:
    disks = [disk for disk in report.disks if disk.node == host]
    return {
        "name": host,
        "monitor": host in report.quorum if host in report.mons else None,
        "manager": host in report.managers,
        "disks": len(disks),
        "working": sum(disk.up for disk in disks),
        "size": sum(disk.size for disk in disks),
        "used": sum(disk.used for disk in disks),
    }


def _draw_status(view: dict[str, Any]) -> None:
    verdict = "[bold green]healthy[/]" if view["healthy"] else "[bold red]degraded[/]"
    console.out.print(f"[bold]Ceph on {escape(view['cluster'])}[/]: {verdict}")
    if view["size"]:
        console.out.print(f"Hosts: {escape(view['may_fail'])}")
        part = view["used"] / view["size"]
        console.out.print(
            f"Used: {part:.0%} of {units.decimal(view['size'])}; {units.decimal(view['free'])} "
            "more fit, with all replicas"
        )
        console.out.print(f"Recovery: {escape(view['repairs'] or 'none')}")
        if view["window"]:
            console.out.print(f"Rebalancing window: {escape(view['window'])}")
        table = console.table("HOST", "MONITOR", "MANAGER", "DISKS", "USED", "SIZE")
        for each in view["hosts"]:
            monitor = {None: "-", True: "up", False: "[red]down[/]"}[each["monitor"]]
            disks = f"{each['working']} of {each['disks']}"
            disks = f"[red]{disks}[/]" if each["working"] < each["disks"] else disks
            sizes = [units.decimal(each[key]) for key in ("used", "size")]
            table.add_row(each["name"], monitor, "yes" if each["manager"] else "-", disks, *sizes)
        console.out.print(table)
    for each in view["troubles"]:
        console.out.print(f"[red]•[/] {escape(each['what'])}")
        if each["cure"]:
            console.out.print(f"  [dim]{escape(each['cure'])}[/]")


def _draw_explanation(report: Report) -> None:
    if report.silent:
        console.out.print(escape(report.silent))
        return
    console.out.print(f"Ceph reports {report.health}")
    for code, message in report.checks.items():
        console.out.print(f"  {code}: {escape(message)}")
    console.out.print(f"Monitors: {', '.join(report.mons)}; in quorum: {', '.join(report.quorum)}")
    console.out.print(f"Managers: {', '.join(report.managers) or 'none'}; the first is active")
    groups = ", ".join(f"{count} {state}" for state, count in report.states.items())
    console.out.print(f"Placement groups: {groups}")
    for pool, stored in report.pools.items():
        console.out.print(f"Pool {pool}: {units.decimal(stored)}")
    table = console.table("OSD", "HOST", "DISK", "CLASS", "UP", "IN", "USED", "SIZE")
    for disk in report.disks:
        works, taken = ("yes" if each else "[red]no[/]" for each in (disk.up, disk.taken))
        sizes = (units.decimal(disk.used), units.decimal(disk.size))
        table.add_row(
            str(disk.id), disk.node, escape(disk.disk), disk.device_class, works, taken, *sizes
        )
    console.out.print(table)
