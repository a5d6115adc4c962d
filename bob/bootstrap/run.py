"""One run of `bob init`: take up the operation that is there or record a new one, and run it."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import bob
from bob import logs, paths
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
from bob.upkeep.backup.keys import BEFORE
from bob.waiting import Deadline
from inventory import Cluster

KIND = "init"
SCOPE = "control-plane"
INVENTORY_CHANGE = "inventory-change"
BUSY_SECONDS = 15.0  # for a cluster that was complete once: an election takes up to 10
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
    """Make `cluster` of its hosts, or go on with it. Returns the record and the context.

    A cluster that its robot has changed since is left alone. `say` hears what a step waits for.
    `seen` is what `look` has found, and `bundle` an unpacked offline bundle.

    Raises `ScopeHeld` when another process does the same now, `GuardRefused` when the inventory
    is not the one that was begun with, or not the one that the cluster has been given since, or
    when this machine did not make a cluster that its robot has changed, and the error of the step
    that failed.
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
            (folder / BEFORE).unlink(missing_ok=True)  # the agents have what this folder has now
            return done, context
        finally:
            fleet.close()


def look(cluster: Cluster, bundle: Path | None = None) -> Look:
    """Check the hosts as `init` does first of all, and change nothing. Raises `PreflightRefused`.

    The lines of the answer are what people should know: packages that will be installed, and
    warnings.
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
    """Which packages hosts will get, and from where; hosts that lack the same have one line."""
    from bob import console  # nodes have no terminal

    alike: dict[tuple[str, ...], list[str]] = {}
    for name in offers:
        alike.setdefault(reports[name].lacks, []).append(name)
    for lacks, names in alike.items():
        offer = max((offers[name] for name in names), key=lambda one: one.size)
        yield (
            f"{', '.join(names)}: Bob will install {', '.join(lacks)} with dependencies, "
            f"{console.size(offer.size)} from {', '.join(offer.mirrors)}"
        )


def begun(cluster: Cluster) -> bool:
    """Whether this machine was told before to build the cluster."""
    operations = FileStore(paths.cluster_dir(cluster.name) / "ops").list()
    return any(operation.kind == KIND for operation in operations)


def _in_known_order(cluster: Cluster, folder: Path) -> Cluster:
    kept = kept_inventory(folder)
    return cluster.in_order_of(kept) if kept else cluster


def _remember(cluster: Cluster, folder: Path) -> None:
    """What the next run goes by, also when this one does not get far."""
    write_private(folder / INVENTORY_FILE, inventory_content(cluster))


def _remember_proxy(cluster: Cluster, folder: Path) -> None:
    """The route to the hosts belongs to this workstation, so the robot never records it."""
    if kept := kept_inventory(folder):
        ssh = kept.ssh.with_proxy(cluster.ssh.proxy_keys())
        _remember(kept.model_copy(update={"ssh": ssh}), folder)


def _looked_after(store: FileStore, cluster: Cluster) -> Operation | None:
    """The last `bob init` that came to its end, when the robot has changed since what that made.

    A later one that was refused or broke off does not matter: the robot went on meanwhile. Raises
    `GuardRefused` when this machine knows of none: it has the cluster's folder from a backup.
    """
    made = [o for o in store.list() if o.kind == KIND and o.state is State.DONE]
    found = existing.look(cluster.name, BUSY_SECONDS if made else 0.0)
    if found is None:
        return None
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
    """The unfinished operation of this cluster, or a new one, for the inventory as it is now."""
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
    if at_work and operation.inventory != cluster.digest():  # its own was accepted when it began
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
    """The steps of this version of Bob; another one may have recorded the operation."""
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
