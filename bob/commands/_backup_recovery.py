"""`bob backups recover`: rebuild the whole cloud on new hosts."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands import _backup_targets as targets
from bob.commands._cloud import spinner, tell
from bob.commands._operation import Options, follow
from bob.commands._tables import table
from bob.console import YesOption
from bob.durations import timestamp
from bob.errors import Degraded

if TYPE_CHECKING:
    from bob.backups.recovery import Recovery
    from bob.backups.target import Target
    from bob.state.operator_context import Context
    from inventory import Cluster


def recover(
    url: targets.UrlArgument,
    at: targets.AtOption = "",
    file: Annotated[
        Path, typer.Option("--file", "-f", help="The inventory. Bob writes it if it is missing.")
    ] = Path("cluster.yaml"),
    ssh_key: Annotated[
        Path | None, typer.Option(metavar="FILE", help="For the hosts. Default: your own keys.")
    ] = None,
    key_file: targets.KeyFileOption = None,
    sftp_key: targets.SftpKeyOption = None,
    ca: targets.CaOption = None,
    first: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="Restore this VM's disks first.")
    ] = None,
    skip: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="Leave out a VM, volume or image.")
    ] = None,
    accept: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME", help="ceph-space: begin although Ceph may be too small."),
    ] = None,
    yes: YesOption = False,
) -> None:
    """Rebuild a lost cloud on bare hosts with the old addresses. A rerun continues."""
    from bob.backups import decide, records, recovery
    from bob.backups.cloud_state import CLUSTER
    from bob.commands.init import init
    from bob.discovery.writing import write
    from bob.state.operator_context import Context
    from bob.storage import tiers
    from bob.storage.record import RECORD
    from bob.upkeep.backup.run import know_again
    from inventory import load

    target = targets.keyed(targets.login(url, sftp_key, ca), key_file)
    key = target.key
    with console.err.status("reading the target"):
        target, state = recovery.download(target, at)
    name, when = state.backup.name, timestamp(state.backup.time)
    try:
        params: dict[str, Any] = {
            "backup": state.backup.id,
            "until": state.until,
            "first": state.subjects(first or ()),
            "skip": state.subjects(skip or ()),
            "tight": "ceph-space" in (accept or ()),
        }
        former = state.former(key)
        if not file.exists():
            write(file, recovery.inventory_text(former, ssh_key))
        recovery.check_inventory(cluster := load(file).cluster, former, file)
        if not state.done:
            recovery.refuse_living(cluster)
            _show_disks(state, params["skip"])
            console.confirm(f"Rebuild {name} as of {when} on the hosts in {file}?", yes=yes)
        state.once("workstation", lambda: know_again(state.directory / CLUSTER, key.encode()))
    finally:
        if not state.done:
            state.close()
    with console.out.capture():  # hide init's advice to deploy a cloud, which would mislead here
        state.once("init", lambda: init(file=file, accept=["inventory-change"], yes=True))
    _rebuild(context := Context.load(name), cluster, state, target, params)
    state.close()
    tell(f"{name} is back as of {when}. See: bob vm ls")
    if state.disks and not (
        context.consul().kv.get(RECORD) or tiers.read(context.consul()).primary
    ):
        cure = "Restore each VM: bob vm restore NAME --as NEW, then delete the old one."
        raise Degraded("the VMs' local disks are not restored", cure=cure)
    if losses := records.read_all(context.consul())[state.target].errors.get(decide.RESTORE):
        raise Degraded(losses, cure="Delete what has no disk: bob vm rm, bob images rm.")


def _show_disks(state: Recovery, skipped: Collection[str]) -> None:
    rows = (
        (name, "skipped" if ident in skipped else timestamp(time) if time else "no backup")
        for ident, (name, time) in state.disks.items()
    )
    if state.disks:
        console.err.print(table(("NAME", "DISKS AS OF"), sorted(rows)))


def _rebuild(
    context: Context, cluster: Cluster, state: Recovery, target: Target, params: Mapping[str, Any]
) -> None:
    """Restore the cluster state, disks, services and database.

    The disks come before the database, because Nova starts the VMs once the database is back.
    """
    from bob.backups import recovery
    from bob.backups.cloud_state import CLUSTER, DATABASE
    from bob.commands import _reinstall, db
    from bob.operations.kind import DATA_LOSS
    from bob.operations.record import Request
    from bob.storage.record import RECORD
    from bob.upkeep.backup import run

    def adapt() -> None:
        recovery.adapt(context.management(), state.target, target)
        recovery.replace_hardware(context.management(), cluster)

    def restore_cluster() -> None:
        with spinner() as say:
            run.restore(
                context,
                state.directory / CLUSTER,
                target.key.encode(),
                (DATA_LOSS, run.OLD_OPERATIONS),
                say,
                adapt,
            )
        recovery.stop_services(context)

    def restore_images() -> None:
        recovery.start_services(context, "registry")
        _reinstall.reinstall(context)

    def restore_database() -> None:
        recovery.start_services(context, "registry", "mariadb")
        options = Options(accept=[DATA_LOSS], cluster=context.cluster, yes=True)
        db.restore(backup=str(state.directory / DATABASE), **vars(options))

    state.once("cluster", restore_cluster)
    if context.consul().kv.get(RECORD):
        state.once("ceph", lambda: follow(context, Request("deploy-storage", "ceph")))
        state.once("disks", lambda: follow(context, Request("recover-disks", state.target, params)))
    state.once("services", restore_images)
    if (state.directory / DATABASE).exists():
        state.once("database", restore_database)
    follow(context, Request("finish-recovery", state.target, {"backup": state.backup.id}))
