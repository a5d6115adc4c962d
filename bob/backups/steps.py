"""Shared code for operations on a backup target. rbd and restic run on the leader."""

from __future__ import annotations

import shutil
import time
from abc import abstractmethod
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from bob.backups import claims, decide, packages, records, restic, target
from bob.backups.catalog import Part, time_of
from bob.backups.processes import Runner, Throttle
from bob.backups.rbd import Rbd
from bob.backups.records import Status
from bob.backups.repositories import Repositories
from bob.backups.store import Store
from bob.clients.openstack import Json
from bob.errors import Permanent, PreflightRefused, ScopeHeld, UsageError
from bob.operations.kind import Kind
from bob.operations.once import Once, run_task
from bob.operations.record import Request
from bob.operations.step import OperationContext
from bob.provision.agent_config import own_node
from bob.provision.agents import BOB_DATA_DIR, BOB_RUN_DIR, BOB_UNIT
from bob.state.routines import DAY
from bob.state.view import RECOVERY, ClusterView
from bob.storage import record as storage
from bob.storage import tiers
from bob.storage.placement import POOLS
from bob.tiers import exports
from bob.waiting import Deadline, wait_for

HOME = Path(BOB_DATA_DIR / "backups")
CACHE = HOME / "cache"
# Subprocesses run outside the agent's memory limit and priority, but stop with the agent.
SCOPE = (
    "systemd-run", "--quiet", "--collect", "--scope", "--nice=10", "--property=CPUWeight=20",
    f"--property=BindsTo={BOB_UNIT}.service", f"--property=After={BOB_UNIT}.service",
    "--description=Bob's backups",
)  # fmt: skip
INSTALL_SECONDS = 1800.0
SCRATCH = "bob-restore-"
RESTORES = "restore/"
MOST_MARKED = 5000  # the newest are kept; a Consul value holds 512 kB
ZONES = Path("/usr/share/zoneinfo")
_THROTTLES: dict[str, tuple[Throttle, Throttle]] = {}  # all operations on a target share its limit


class OnTarget(Kind):
    """An operation on a backup target. A failure rolls it back and unlocks the target."""

    rolls_back = True
    writes = False

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (records.scope(request.target),)

    def check(self, request: Request, view: ClusterView) -> None:
        if not (status := records.statuses(view.routines).get(request.target)):
            raise UsageError(f"there is no backup target {request.target}")
        if self.writes and status.read_only:
            raise UsageError(f"the backup target {request.target} is read-only")
        if RECOVERY in view.routines:
            raise PreflightRefused(
                "a disaster recovery is unfinished", cure="Run bob backups recover again."
            )


class Shared(OnTarget):
    """An operation that may run alongside any non-exclusive work on the target."""

    def check(self, request: Request, view: ClusterView) -> None:
        super().check(request, view)
        if records.scope(request.target) in view.held:
            raise ScopeHeld(f"{request.target} is being changed", cure="Wait for it: bob op ls")


class Alone(OnTarget):
    """An operation that needs exclusive access to the target."""

    def check(self, request: Request, view: ClusterView) -> None:
        super().check(request, view)
        refuse_during_restore(view)
        if {*records.busy(view.held, request.target)} - {records.scope(request.target)}:
            raise ScopeHeld(f"{request.target} is in use", cure="Wait for it: bob op ls")


class StoreStep(Once):
    """A step that uses the target. A failure here or later is reported under `work`.

    A member's own error, such as an exceeded quota, is not reported, and members never see the
    target's address.
    """

    work = ""
    distrusts_cache = False
    """Whether to use a fresh restic cache: the usual one would hide damaged metadata."""

    @abstractmethod
    def use(self, context: OperationContext, store: Store) -> None:
        """Do the step's work, idempotently. `store` is the target's first repository."""

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        if not (shutil.which("restic") and shutil.which("ssh") and ZONES.exists()):
            install(context, *packages.RESTIC)
        try:
            with store_of(context, fresh_cache=self.distrusts_cache) as store:
                self.use(context, store)
        except (restic.TargetFault, restic.Damaged) as error:
            if not context.request.params.get("member"):
                raise
            records.report(context.records, context.target, decide.RESTORE, error.message)
            raise Permanent("the backup cannot be read; the operator has been told") from None

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        if self.work and context.operation.cause and not context.request.params.get("member"):
            records.report(context.records, context.target, self.work, error_of(context))


def install(context: OperationContext, *names: str) -> None:
    """Install Debian packages on the leader."""
    with claims.hold(("packages",), context.clock, "packages are being installed"):
        run_task(context, own_node(), "packages", INSTALL_SECONDS, names=list(names))


def on_host(context: OperationContext, host: str, kind: str, seconds: float, **args: Any) -> Json:
    """Run a task on a host, under a lock: an operation has one task per kind and host."""
    with claims.hold(("task", host, kind), context.clock, f"{host} is busy with another VM"):
        return run_task(context, host, kind, seconds, **args)


def error_of(context: OperationContext) -> str:
    """Return the cause of the operation's failure, without the step title."""
    return context.operation.cause.partition("”: ")[2]


def status_of(context: OperationContext) -> Status:
    """Read the status of the operation's target."""
    return Status.read(context.consul, records.scope(context.target))


def rbd_of(context: OperationContext) -> Rbd:
    """Return an `Rbd` whose commands are interrupted when this agent loses leadership."""
    return Rbd(Runner(context.clock, SCOPE))


@contextmanager
def store_of(context: OperationContext, *, fresh_cache: bool = False) -> Iterator[Store]:
    """Yield the target's first repository, without contacting it."""
    name, status, rbd = context.target, status_of(context), rbd_of(context)
    known, cache = target.read(context.consul, name), CACHE / name
    with ExitStack() as stack:
        if fresh_cache:
            cache /= f"fresh-{context.operation.kind}"
            shutil.rmtree(cache, ignore_errors=True)
            stack.callback(shutil.rmtree, cache, ignore_errors=True)
        repository = stack.enter_context(restic.opened(known, rbd.runner, cache, Path(BOB_RUN_DIR)))
        yield Store(
            name,
            repository,
            rbd,
            context.say,
            status.limit * 1e6,
            status.damaged,
            zone=status.zone,
            throttles=_THROTTLES.setdefault(name, (Throttle(), Throttle())),
        )


def repositories(context: OperationContext, store: Store) -> Repositories:
    """Open the whole target, given its first repository."""
    index = records.InConsul(context.consul, context.records, store.name)
    return Repositories(store, index, status_of(context).per_repository)


def has_ceph(context: OperationContext) -> bool:
    """Return whether the cluster has Ceph, without which there are only local disks."""
    return storage.working(context.consul) is not None


def ceph_pools(context: OperationContext) -> list[str]:
    """Return the pools with RBD images."""
    return found[0].image_pools if (found := storage.working(context.consul)) else []


def publish(context: OperationContext, store: Store) -> None:
    """Sync the index with all repositories, then raise if any was unreadable."""
    listing = (whole := repositories(context, store)).refresh()
    summarize(context, whole)
    listing.require()


def summarize(context: OperationContext, whole: Repositories) -> None:
    """Update the figures in the target's status from its index."""
    marked = {*status_of(context).damaged}
    gone = marked - {each.id for each in whole.index.backups() if each.id in marked}
    vms = {
        each.subject for each in decide.drillable(records.latest(context.consul, context.target))
    }
    count = whole.count()

    def changed(old: Status) -> dict[str, Any]:
        failed = {k: v for k, v in old.failed_drills.items() if k in vms and k not in old.absent}
        damaged = tuple(each for each in old.damaged if each not in gone)
        return {"vms": len(vms), "damaged": damaged, "failed_drills": failed, "repositories": count}

    Status.change(context.records, records.scope(context.target), changed)


def scratch(context: OperationContext, pool: str, suffix: object) -> str:
    """Return a name for one of this operation's temporary images."""
    return f"{pool}/{SCRATCH}{context.operation.id}-{suffix}"


def stage(context: OperationContext, store: Store, part: Part, image: str) -> None:
    """Restore a disk as `image`, aborting before a full Ceph blocks every VM's writes."""
    on_ceph = tiers.kind_of(image) == tiers.CEPH
    store.restore(part, image, f"{image}-part", lambda: _check_room(context) if on_ceph else None)


def _check_room(context: OperationContext) -> None:
    if is_too_full(storage.ceph(context).get("health")["checks"]):
        raise PreflightRefused("Ceph is too full for this restore: see bob storage status")


def is_too_full(checks: Iterable[str]) -> bool:
    """Return whether an OSD is at 90% or a pool at its quota. The 85% warning is ignored."""
    return any("FULL" in name and "NEAR" not in name for name in checks)


def free_bytes(context: OperationContext) -> int:
    """Return Ceph's usable free space after replication, waiting for a new mgr to report it."""

    def reported() -> int:
        pools = storage.ceph(context).get("df")["pools"]
        return int(min((e["stats"]["max_avail"] for e in pools if e["name"] in POOLS), default=0))

    limit = Deadline(120.0, context.clock)
    return wait_for(reported, what="Ceph's report of free space", deadline=limit, interval=2.0)


def mark_damaged(context: OperationContext, ids: Iterable[str], clean: Iterable[str] = ()) -> None:
    """Mark the backups in `ids` as damaged, and unmark the rest of `clean`."""
    marked, unmarked = {*ids}, {*clean}

    def changed(old: Status) -> dict[str, Any]:
        return {"damaged": tuple(sorted({*old.damaged} - unmarked | marked)[-MOST_MARKED:])}

    Status.change(context.records, records.scope(context.target), changed)


def remove_scratch(context: OperationContext) -> None:
    """Delete this operation's temporary images, and orphaned ones more than a day old."""
    rbd, known = rbd_of(context), tiers.read(context.consul)
    images = [each for pool in ceph_pools(context) for each in rbd.images(pool)]
    for name in known.of(tiers.NFS):
        if not exports.read(context.consul, name).get(own_node(), exports.Result()).is_down:
            images += rbd.images(known.pool(name))
    unfinished = set(context.view().held.values())
    for image in images:
        if owner := image.partition(f"/{SCRATCH}")[2].partition("-")[0]:
            stale = owner not in unfinished and time.time() - time_of(owner) > DAY
            if stale or owner == context.operation.id:
                rbd.remove(image)


def refuse_during_restore(view: ClusterView) -> None:
    """Raise `ScopeHeld` if a restore is running."""
    if any(scope.startswith(RESTORES) for scope in view.held):
        raise ScopeHeld("a restore is running", cure="Wait for it: bob op ls")
