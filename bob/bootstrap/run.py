"""Run `bob init`: resume the unfinished operation, or record and run a new one."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import bob
from bob import logs, paths, units
from bob.bootstrap import existing, revive
from bob.bootstrap.context import InitContext, Look
from bob.bootstrap.preflight import Preflight
from bob.bootstrap.steps import STEPS
from bob.clients.ssh import make_fleet
from bob.errors import GuardRefused
from bob.operations.engine import Engine, Observer
from bob.operations.file_store import FileStore, alone
from bob.operations.record import (
    Operation,
    State,
    StepRecord,
    StepState,
    new_id,
    requester,
)
from bob.operations.step import records_of
from bob.paths import private_folder, write_private
from bob.provision.host.packages import Offer
from bob.provision.host_report import HostReport
from bob.provision.install import Binary
from bob.state.operator_context import INVENTORY_FILE, inventory_content, kept_inventory
from bob.state.versions import refuse_downgrade
from bob.upkeep.backup.keys import BEFORE
from bob.waiting import Deadline
from inventory import Cluster

KIND = "init"
SCOPE = "control-plane"
INVENTORY_CHANGE = "inventory-change"
BUSY_SECONDS = 15.0  # wait for a previously completed cluster; an election takes up to 10 s
FIRST_CHANGE = "claim"  # the first step that changes a host


def init(
    cluster: Cluster,
    binaries: Sequence[Binary],
    observer: Observer,
    accepted: Collection[str] = (),
    say: Callable[[str], None] = lambda _: None,
    seen: Look | None = None,
    bundle: Path | None = None,
) -> tuple[Operation, InitContext]:
    """Build `cluster` on its hosts, or resume building it. Return the operation and its context.

    A cluster that the robot has since changed is left alone. `say` receives progress messages from
    waiting steps. `seen` is an earlier result of `look`, and `bundle` an unpacked offline bundle.

    Raises `ScopeHeld` if another process is running the same command. Raises `GuardRefused` if the
    inventory differs from the original one or from the cluster's current one, or if the robot has
    changed a cluster that this workstation did not build. A failed step's error propagates.
    """
    folder = private_folder(paths.cluster_dir(cluster.name))
    with alone(folder, cluster.name):
        store = FileStore(folder / "ops")
        cluster = _in_known_order(cluster, folder)
        fleet = make_fleet(cluster, folder)
        try:
            revive.follow_ca_rotation(cluster, folder, fleet)
            mended = revive.certify(cluster, folder, fleet, say)
            untouched = _looked_after(store, cluster)
            operation = untouched or take_up(store, cluster, accepted)
            context = InitContext(
                cluster,
                folder,
                tuple(binaries),
                fleet,
                store,
                operation.id,
                say,
                mended=mended,
                look=seen,
                bundle=bundle,
            )
            if untouched:
                _remember_proxy(cluster, folder)
                context.warnings.append(
                    "the robot has changed this cluster since bob init, so the hosts are left "
                    "unchanged; bob plan shows the differences from the inventory"
                )
                context.mended += revive.replace_python(context)
                return untouched, context
            _remember(cluster, folder)
            done = Engine(store, STEPS, observer).run(operation.id, context)
            (folder / BEFORE).unlink(missing_ok=True)  # the agents now match this directory
            return done, context
        finally:
            fleet.close()


def look(cluster: Cluster, bundle: Path | None = None) -> Look:
    """Run the preflight checks of `init` without changing any host. Raises `PreflightRefused`.

    The result's `lines` are for the user: the packages that will be installed, and warnings.
    """
    folder = private_folder(paths.cluster_dir(cluster.name))
    fleet = make_fleet(cluster, folder)
    try:
        context = InitContext(
            cluster, folder, (), fleet, FileStore(folder / "ops"), "", bundle=bundle
        )
        preflight = Preflight()
        preflight.apply(context, Deadline(preflight.timeout))
        assert context.look is not None  # noqa: S101 - it has just looked
        lines = (*brought(context.reports, context.offers), *context.warnings)
        return replace(context.look, lines=lines)
    finally:
        fleet.close()


def brought(reports: Mapping[str, HostReport], offers: Mapping[str, Offer]) -> Iterator[str]:
    """Describe the packages to install and their mirrors, grouping hosts that need the same."""

    alike: dict[tuple[str, ...], list[str]] = {}
    for name in offers:
        alike.setdefault(reports[name].lacks, []).append(name)
    for lacks, names in alike.items():
        offer = max((offers[name] for name in names), key=lambda one: one.size)
        yield (
            f"{', '.join(names)}: Bob will install {', '.join(lacks)} with dependencies, "
            f"{units.decimal(offer.size)} from {', '.join(offer.mirrors)}"
        )


def begun(cluster: Cluster) -> bool:
    """Return whether `bob init` was started for this cluster on this workstation before."""
    operations = FileStore(paths.cluster_dir(cluster.name) / "ops").list()
    return any(operation.kind == KIND for operation in operations)


def _in_known_order(cluster: Cluster, folder: Path) -> Cluster:
    kept = kept_inventory(folder)
    return cluster.in_order_of(kept) if kept else cluster


def _remember(cluster: Cluster, folder: Path) -> None:
    """Save the inventory for the next run, even if this one fails early."""
    write_private(folder / INVENTORY_FILE, inventory_content(cluster))


def _remember_proxy(cluster: Cluster, folder: Path) -> None:
    """Save the SSH proxy settings, which are local to this workstation and unknown to the robot."""
    if kept := kept_inventory(folder):
        ssh = kept.ssh.with_proxy(cluster.ssh.proxy_keys())
        _remember(kept.model_copy(update={"ssh": ssh}), folder)


def _looked_after(store: FileStore, cluster: Cluster) -> Operation | None:
    """Return the last completed `bob init` if the robot has since changed the cluster.

    Later runs that were refused or interrupted are ignored, because the robot kept working. Raises
    `GuardRefused` if this workstation has no record of a completed run, as when its state directory
    was restored from a backup.
    """
    made = [o for o in store.list() if o.kind == KIND and o.state is State.DONE]
    found = existing.look(cluster.name, BUSY_SECONDS if made else 0.0)
    if found is None:
        return None
    refuse_downgrade(found.versions)
    existing.refuse_changed(cluster, found)
    reason = existing.reshaped(cluster, found)
    if not reason:
        return None
    logs.get().info("left unchanged", reason=reason)
    if not made:
        raise GuardRefused(
            f"the cluster {cluster.name} already exists: bob init would undo the robot's changes "
            f"({reason})",
            cure="bob status shows its state, and bob plan the differences from the inventory.",
        )
    return made[-1]


def take_up(store: FileStore, cluster: Cluster, accepted: Collection[str]) -> Operation:
    """Return the unfinished operation, updated to the current inventory, or create a new one."""
    active = store.active(SCOPE)
    inits = (operation for operation in store.list() if operation.kind == KIND)
    at_work = [o for o in inits if o.step(FIRST_CHANGE).state is not StepState.PENDING]
    if active is None:
        if at_work:
            _guard_inventory(at_work[-1], cluster, accepted)
        operation = Operation(
            id=new_id(),
            kind=KIND,
            target=cluster.name,
            scopes=(SCOPE,),
            inventory=cluster.digest(),
            requested_by=requester(),
            bob_version=bob.__version__,
            accepted=tuple(accepted),
            steps=records_of(STEPS),
        )
        store.create(operation)
        return operation
    operation, version = store.read(active)
    # The operation's own inventory was accepted when it started.
    if at_work and operation.inventory != cluster.digest():
        _guard_inventory(at_work[-1], cluster, accepted)
    changed = operation.with_accepted(accepted).model_copy(
        update={
            "inventory": cluster.digest(),
            "bob_version": bob.__version__,
            "steps": _of_today(operation.steps),
        }
    )
    store.write(changed, version)
    return changed


def _of_today(recorded: Sequence[StepRecord]) -> tuple[StepRecord, ...]:
    """Map the recorded steps onto `STEPS`; another Bob version may have recorded them."""
    known = {step.name: step for step in recorded}
    return tuple(known.get(step.name, step) for step in records_of(STEPS))


def _guard_inventory(operation: Operation, cluster: Cluster, accepted: Collection[str]) -> None:
    if operation.inventory != cluster.digest() and INVENTORY_CHANGE not in accepted:
        raise GuardRefused(
            f"the inventory of {cluster.name} has changed since operation {operation.id} started "
            "the cluster",
            cure=f"Continue with the original inventory, or accept the new one with --accept "
            f"{INVENTORY_CHANGE}: nodes that it no longer lists are left unchanged.",
        )
