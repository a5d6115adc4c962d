"""`bob upgrade --all`: show the plan, then request each stage's operation in turn.

The workstation drives the sequence: the old robot knows no operation that spans its replacement.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextlib import redirect_stdout

from bob import console, version
from bob.commands._cloud import spinner, tell, warn
from bob.commands._cluster import catalogue_with, load_context
from bob.commands._operation import Options, follow
from bob.commands._upgrade_nodes import checked_versions, staged
from bob.commands.deploy import deploy
from bob.database import state as database
from bob.operations.file_store import alone
from bob.operations.record import ConsulStore, Request
from bob.services.release import recorded
from bob.services.tls.switch import refuse_old_templates
from bob.state import versions
from bob.state.cluster_records import sense
from bob.state.operator_context import Context, claim_of
from bob.storage import record as ceph
from bob.storage.planning import SAME_DISKS
from bob.upkeep.upgrade.plan import Plan, Stage, decide
from bob.upkeep.upgrade.progress import BACKUP, Progress
from inventory import Cluster, NetworkName

SCHEMA = "bob/upgrade-all/1"


def run(context: Context, wanted: Cluster, options: Options) -> None:
    """Start or resume the upgrade. Nothing changes before the operator confirms the plan."""
    name, accepted = context.cluster, tuple(options.accept or ())
    checked_versions(context, wanted, accepted)
    plan = _plan(context)
    goal = f"{claim_of(context.folder, name)} {version.full()} {wanted.versions}"
    with alone(context.folder, name):
        progress = Progress.load(name, goal)
        _show(context, plan, progress)
        console.confirm(f"Upgrade {name}?", yes=options.yes)
        work: dict[Stage, Callable[[Context], object]] = {
            Stage.BACKUP: lambda now: _back_up(now, progress),
            Stage.DATABASE: lambda now: follow(now, Request(Stage.DATABASE, database.SERVICE)),
            Stage.NODES: lambda now: follow(
                now, Request(Stage.NODES, name, staged(now, wanted, accepted), accepted)
            ),
            Stage.CEPH: lambda now: follow(now, Request(Stage.CEPH, ceph.NAME, {SAME_DISKS: True})),
            Stage.SERVICES: lambda now: _update_services(now, plan),
        }
        try:
            for stage in [each for each in plan.stages if each not in progress.done]:
                work[stage](load_context(name))  # the node upgrade may change tokens and CAs
                progress.record(stage)
        except BaseException:
            warn("the upgrade is unfinished; the same command resumes it")
            raise
        progress.finish()
    _report(name, plan, progress, options)


def _plan(context: Context) -> Plan:
    consul = context.consul()
    view, release = sense({NetworkName.MGMT: consul}, context.nomad()), recorded(consul)
    catalogue = catalogue_with(view.catalogue, None)
    galera = database.SERVICE in view.services and not database.look(consul).plain
    plan = decide(view, catalogue, release.name if release else "", galera=galera)
    refuse_old_templates(consul, map(catalogue.service, plan.services))
    return plan


def _back_up(context: Context, progress: Progress) -> None:
    with spinner() as say:
        progress.back_up(context, say)
    console.err.print(f"The backup and its passphrase are in {progress.directory}", markup=False)


def _update_services(context: Context, plan: Plan) -> None:
    """Deploy the services. An unfinished rollout is resumed first, with its own images."""
    for each in ConsulStore(context.consul()).unfinished():
        if each.kind == Stage.SERVICES and {*each.target.split()} == {*plan.services}:
            follow(context, Request(each.kind, each.target, each.params))
    with redirect_stdout(sys.stderr):
        deploy(list(plan.services), cluster=context.cluster, yes=True)


def _show(context: Context, plan: Plan, progress: Progress) -> None:
    running = sorted({*versions.by_node(context.consul().catalog.checks()).values()})
    source = ", ".join(running) or versions.UNNUMBERED
    console.err.print(f"{context.cluster}: from Bob {source} to {version.full()}", markup=False)
    for number, (stage, title) in enumerate(plan.stages.items(), start=1):
        console.err.print(f"  {number}. {title}{' (done)' * (stage in progress.done)}")
    for warning in plan.warnings:
        warn(warning)


def _report(name: str, plan: Plan, progress: Progress, options: Options) -> None:
    context = load_context(name)
    running = versions.by_node(context.consul().catalog.checks())
    behind = [node.name for node in context.nodes if running.get(node.name) != version.full()]
    late = [f"Not upgraded: {', '.join(behind)}. Run this again when they are up."] * bool(behind)
    afterwards = [*late, *plan.afterwards, "Check the cluster: bob doctor"]
    view = {
        "schema": SCHEMA,
        "cluster": name,
        "version": version.full(),
        "backup": str(progress.directory / BACKUP),
        "services": list(plan.services),
        "skipped_hosts": behind,
        "next": afterwards,
    }

    def draw() -> None:
        for line in (f"{name} runs Bob {version.full()}.", *afterwards):
            tell(line)

    console.emit(view, options.output, draw)
