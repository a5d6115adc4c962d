"""What the operations on a target share. rbd and restic run on the leader."""

from __future__ import annotations

import shutil
import time
from abc import abstractmethod
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from bob.backups import decide, records, restic, target
from bob.backups.catalog import Part, time_of
from bob.backups.processes import Runner
from bob.backups.rbd import Rbd
from bob.backups.records import Status
from bob.backups.store import Store
from bob.errors import PreflightRefused, ScopeHeld, UsageError
from bob.operations.kind import Kind
from bob.operations.once import Once, run_task
from bob.operations.record import Request
from bob.operations.step import OperationContext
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


class OnTarget(Kind):
    """The operation's target is a backup target. A failure ends it, and frees the target."""

    rolls_back = True

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (records.scope(request.target),)

    def check(self, request: Request, view: ClusterView) -> None:
        if records.scope(request.target) not in view.routines:
            raise UsageError(f"there is no backup target {request.target}")
        if RECOVERY in view.routines:
            raise PreflightRefused(
                "a disaster recovery is unfinished", cure="Run bob backups recover again."
            )


class StoreStep(Once):
    """If the operation fails from here on, that is reported as a failure of `work`."""

    work = ""
    distrusts_cache = False
    """restic's cache would hide damaged metadata on the target."""

    @abstractmethod
    def use(self, context: OperationContext, store: Store) -> None:
        """Do it. Safe to repeat."""

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        if not (shutil.which("restic") and shutil.which("ssh")):
            names = ["restic", "openssh-client", "ca-certificates"]
            run_task(context, own_node(), "packages", INSTALL_SECONDS, names=names)
        if self.distrusts_cache:
            shutil.rmtree(CACHE / context.target, ignore_errors=True)
        with store_of(context) as store:
            self.use(context, store)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        if self.work and context.operation.cause:
            records.report(context.records, context.target, self.work, error_of(context))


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
def store_of(context: OperationContext) -> Iterator[Store]:
    """The target is not contacted yet."""
    status, rbd = status_of(context), rbd_of(context)
    known, cache = target.read(context.consul, context.target), CACHE / context.target
    with restic.opened(known, rbd.runner, cache, Path(BOB_RUN_DIR)) as repository:
        yield Store(
            context.target, repository, rbd, context.say, status.limit * 1e6, status.damaged
        )


def has_ceph(context: OperationContext) -> bool:
    """Without it only the cluster's state and the database can be backed up."""
    return storage.working(context.consul) is not None


def publish(context: OperationContext, store: Store) -> None:
    """Make the index follow the target."""
    known, history = records.index(context.consul, store.name).history, store.catalog.history
    for subject in known.keys() | history.keys():
        if known.get(subject) != history.get(subject):
            records.publish(context.records, store.name, subject, history.get(subject, ()))
    ids = {each.id for each in store.catalog.backups}
    vms, status = {each.subject for each in decide.drillable(store.catalog)}, status_of(context)
    damaged = tuple(each for each in status.damaged if each in ids)
    failed = {k: v for k, v in status.failed_drills.items() if k in vms and k not in status.absent}
    records.update(context.records, store.name, vms=len(vms), damaged=damaged, failed_drills=failed)


def scratch(context: OperationContext, pool: str, suffix: object) -> str:
    """The name of a temporary image of this operation."""
    return f"{pool}/{SCRATCH}{context.operation.id}-{suffix}"


def stage(context: OperationContext, store: Store, part: Part, image: str) -> None:
    """Restore a disk as `image`. A full Ceph would block the writes of every VM."""
    pool = image.partition("/")[0]
    store.restore(part, image, scratch(context, pool, "part"), lambda: _check_room(context))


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
    damaged = {*status_of(context).damaged} - {*clean} | {*ids}
    records.update(context.records, context.target, damaged=tuple(sorted(damaged)[-MOST_MARKED:]))


def remove_scratch(context: OperationContext) -> None:
    """This operation's temporary images, and those that others left more than a day ago."""
    rbd, unfinished = rbd_of(context), set(context.view().held.values())
    for image in (*rbd.images("vms"), *rbd.images("volumes"), *rbd.images("images")):
        if owner := image.partition(f"/{SCRATCH}")[2].partition("-")[0]:
            stale = owner not in unfinished and time.time() - time_of(owner) > DAY
            if stale or owner == context.operation.id:
                rbd.remove(image)


def refuse_during_restore(view: ClusterView) -> None:
    """Raises `ScopeHeld`: a restore takes no lock on the target."""
    if any(scope.startswith(RESTORES) for scope in view.held):
        raise ScopeHeld("a restore is running", cure="Wait for it: bob op ls")
