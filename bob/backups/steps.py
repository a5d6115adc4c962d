"""What the operations on a target share. rbd and restic run on the leader."""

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
from bob.errors import Permanent, PreflightRefused, ScopeHeld, UsageError
from bob.operations.kind import Kind
from bob.operations.once import Once, run_task
from bob.operations.record import Request
from bob.operations.step import OperationContext
from bob.projects.api import Json
from bob.provision.agent_config import own_node
from bob.provision.agents import BOB_DATA_DIR, BOB_RUN_DIR, BOB_UNIT
from bob.state.routines import DAY
from bob.state.view import RECOVERY, ClusterView
from bob.storage import record as storage
from bob.waiting import Deadline, wait_for

HOME = Path(BOB_DATA_DIR / "backups")
CACHE = HOME / "cache"
# Outside the agent's memory limit and priority, but they end with it.
SCOPE = (
    "systemd-run", "--quiet", "--collect", "--scope", "--nice=10", "--property=CPUWeight=20",
    f"--property=BindsTo={BOB_UNIT}.service", f"--property=After={BOB_UNIT}.service",
    "--description=Bob's backups",
)  # fmt: skip
INSTALL_SECONDS = 1800.0
SCRATCH = "bob-restore-"
RESTORES = "restore/"
MOST_MARKED = 5000  # the newest; a Consul value holds 512 kB
ZONES = Path("/usr/share/zoneinfo")
_THROTTLES: dict[str, tuple[Throttle, Throttle]] = {}  # all operations on a target share its limit


class OnTarget(Kind):
    """The operation's target is a backup target. A failure ends it, and frees the target."""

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
    """It runs beside other work on the target, except that which needs it alone."""

    def check(self, request: Request, view: ClusterView) -> None:
        super().check(request, view)
        if records.scope(request.target) in view.held:
            raise ScopeHeld(f"{request.target} is being changed", cure="Wait for it: bob op ls")


class Alone(OnTarget):
    """It needs the target alone."""

    def check(self, request: Request, view: ClusterView) -> None:
        super().check(request, view)
        refuse_during_restore(view)
        if {*records.busy(view.held, request.target)} - {records.scope(request.target)}:
            raise ScopeHeld(f"{request.target} is in use", cure="Wait for it: bob op ls")


class StoreStep(Once):
    """If the operation fails from here on, that is reported as a failure of `work`.

    A member's mistake, like an exceeded quota, is not reported, and a member is not told the
    target's address.
    """

    work = ""
    distrusts_cache = False
    """restic's cache would hide damaged metadata on the target."""

    @abstractmethod
    def use(self, context: OperationContext, store: Store) -> None:
        """Do it. `store` is the target's first repository. Safe to repeat."""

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
    """Run a task. An operation has one of each kind on a host, so its threads take turns."""
    with claims.hold(("task", host, kind), context.clock, f"{host} is busy with another VM"):
        return run_task(context, host, kind, seconds, **args)


def error_of(context: OperationContext) -> str:
    """Why the operation has failed, without the title of its step."""
    return context.operation.cause.partition("”: ")[2]


def status_of(context: OperationContext) -> Status:
    """Of the operation's target."""
    return Status.read(context.consul, records.scope(context.target))


def rbd_of(context: OperationContext) -> Rbd:
    """It stops when another agent leads."""
    return Rbd(Runner(context.clock, SCOPE))


@contextmanager
def store_of(context: OperationContext, *, fresh_cache: bool = False) -> Iterator[Store]:
    """Open the target's first repository. It is not contacted yet."""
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
    """Whether the cluster has Ceph. Without it there are only local disks, and no volumes."""
    return storage.working(context.consul) is not None


def publish(context: OperationContext, store: Store) -> None:
    """Make the index follow all repositories. Raises the fault of one that cannot be read."""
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
    """The name of a temporary image of this operation."""
    return f"{pool}/{SCRATCH}{context.operation.id}-{suffix}"


def stage(context: OperationContext, store: Store, part: Part, image: str) -> None:
    """Restore a disk as `image`. A full Ceph would block the writes of every VM."""
    store.restore(part, image, f"{image}-part", lambda: _check_room(context))


def _check_room(context: OperationContext) -> None:
    if is_too_full(storage.ceph(context).get("health")["checks"]):
        raise PreflightRefused("Ceph is too full for this restore: see bob storage status")


def is_too_full(checks: Iterable[str]) -> bool:
    """Whether an OSD is at 90 %, or a pool at its quota. A warning at 85 % stops no restore."""
    return any("FULL" in name and "NEAR" not in name for name in checks)


def free_bytes(context: OperationContext) -> int:
    """What Ceph can still store, with its replicas. A new manager reports it only after a while."""

    def reported() -> int:
        pools = storage.ceph(context).get("df")["pools"]
        return int(min((each["stats"]["max_avail"] for each in pools), default=0))

    limit = Deadline(120.0, context.clock)
    return wait_for(reported, what="Ceph's report of free space", deadline=limit, interval=2.0)


def mark_damaged(context: OperationContext, ids: Iterable[str], clean: Iterable[str] = ()) -> None:
    """Mark the backups `ids`, and take the mark from the others of `clean`."""
    marked, unmarked = {*ids}, {*clean}

    def changed(old: Status) -> dict[str, Any]:
        return {"damaged": tuple(sorted({*old.damaged} - unmarked | marked)[-MOST_MARKED:])}

    Status.change(context.records, records.scope(context.target), changed)


def remove_scratch(context: OperationContext) -> None:
    """This operation's temporary images, and those that others left more than a day ago."""
    if not has_ceph(context):
        return
    rbd, unfinished = rbd_of(context), set(context.view().held.values())
    for image in (*rbd.images("vms"), *rbd.images("volumes"), *rbd.images("images")):
        if owner := image.partition(f"/{SCRATCH}")[2].partition("-")[0]:
            stale = owner not in unfinished and time.time() - time_of(owner) > DAY
            if stale or owner == context.operation.id:
                rbd.remove(image)


def refuse_during_restore(view: ClusterView) -> None:
    """Raise `ScopeHeld` if a restore is running."""
    if any(scope.startswith(RESTORES) for scope in view.held):
        raise ScopeHeld("a restore is running", cure="Wait for it: bob op ls")
