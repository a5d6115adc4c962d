"""`bob backups schedule`."""

from __future__ import annotations

import enum
import time
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands._backup_targets import TargetOption, chosen
from bob.commands._cloud import connect, tell, warn
from bob.commands._cluster import ClusterOption
from bob.console import Format, OutputOption
from bob.durations import split_zone
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.backups.records import Status
    from bob.state.operator_context import Context

SECONDS = {"off": 0, "hourly": 3600, "daily": 86400, "weekly": 7 * 86400, "monthly": 30 * 86400}


class Every(enum.StrEnum):
    """The backup frequency. `default` removes a VM's or project's own schedule."""

    HOURLY = "hourly"
    DAILY = "daily"
    WEEKLY = "weekly"
    OFF = "off"
    DEFAULT = "default"


class Checks(enum.StrEnum):
    """How often backups are tested."""

    HOURLY = "hourly"
    DAILY = "daily"
    WEEKLY = "weekly"
    MONTHLY = "monthly"
    OFF = "off"


def schedule(
    every: Annotated[
        Every, typer.Argument(help="How often. default: a VM or project follows the target again.")
    ],
    keep: Annotated[
        str, typer.Option(help="Hours, days, weeks, months and years. At first: 7d,4w,12m.")
    ] = "",
    at: Annotated[
        str, typer.Option(metavar="TIME", help="Like 'sun 23:30'. At first: 02:00.")
    ] = "",
    vm: Annotated[str, typer.Option(metavar="NAME", help="Only for this VM.")] = "",
    project: Annotated[
        str, typer.Option(metavar="NAME", help="Only for this project, or DEPARTMENT/PROJECT.")
    ] = "",
    time_zone: Annotated[
        str, typer.Option(metavar="ZONE", help="Like Europe/Berlin. At first: UTC.")
    ] = "",
    limit: Annotated[
        int | None, typer.Option(min=0, max=10**6, help="In MB/s; 0 for none. At first: 100.")
    ] = None,
    parallel: Annotated[
        int | None, typer.Option(min=1, max=8, help="VMs at once. At first: 4.")
    ] = None,
    verify: Annotated[
        Checks | None, typer.Option(help="Read all backups. At first: monthly, but off for S3.")
    ] = None,
    drills: Annotated[Checks | None, typer.Option(help="Test restores. At first: weekly.")] = None,
    drill_vms: Annotated[
        int | None, typer.Option(min=1, max=1000, help="VMs per drill. At first: 1.")
    ] = None,
    keep_deleted: Annotated[
        str, typer.Option(metavar="TIME", help="For what is deleted, like 90d. At first: forever.")
    ] = "",
    target: TargetOption = "",
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Have the robot back up regularly, starting now. Options not given stay."""
    from bob.backups import records
    from bob.backups.schedule import Change, changed, with_policy
    from bob.state.cluster_records import ClusterRecords
    from bob.state.routines import HOUR

    if (vm and project) or (every is Every.DEFAULT and not (vm or project)):
        raise UsageError("give either --vm or --project")
    at, zone = split_zone(at)
    if zone and time_zone not in ("", zone):
        raise UsageError("--at and --time-zone name different zones", cure="Give one of them.")
    change = Change(
        SECONDS.get(every, 0),
        keep,
        at,
        limit,
        SECONDS[drills] if drills else None,
        drill_vms,
        keep_deleted,
        SECONDS[verify] if verify else None,
        parallel,
        time_zone or zone,
    )
    changed(records.Status(), change, 0.0)  # validate the input before contacting the cluster
    context, name = chosen(cluster, target)
    key, label = _subject(context, records.read_all(context.consul())[name], vm, project)

    def fields(old: Status) -> dict[str, Any]:
        own = None if every is Every.DEFAULT else change
        now = time.time()
        return (
            {"policies": with_policy(old, key, label, own, now)}
            if key
            else changed(old, change, now)
        )

    records.Status.change(ClusterRecords(context.management()), records.scope(name), fields)
    status = records.read_all(context.consul())[name]
    result = status.schedules.get(key, status)
    if result.period == HOUR and "h" not in result.keep:
        warn("--keep has no hours, so only the first and the newest backup of a day stay")
    shown = result.model_dump(include={"period", "offset", "keep"}) if key else fields(status)
    view = {"schema": "bob/backup-schedule/1", "target": name, "for": label or None, **shown}
    line = f"Backups {f'of the {label} ' * bool(label)}to {name}: {result.described(status.zone)}."
    console.emit(view, output, lambda: tell(line))


def _subject(context: Context, status: Status, vm: str, project: str) -> tuple[str, str]:
    """Return the key and name of a VM's or project's policy, even if its subject is deleted."""
    from bob.projects import naming
    from bob.vms.machines import find

    if not (vm or project):
        return "", ""
    kind = "vm" if vm else "project"
    try:
        with connect(context, writes=False) as session:
            if vm:
                found = find(session.cloud, vm)
            else:
                department, _, name = project.rpartition("/")
                found = naming.find(session.cloud, kind, name, department)
    except UsageError:
        for key, each in status.policies.items():
            if each.name == f"{kind} {vm or project}":
                return key, each.name
        raise
    return found.id, f"{kind} {found.name}"
