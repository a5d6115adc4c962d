"""`bob storage place`: move a pool to one device class, or spread it over all disks."""

from __future__ import annotations

from collections.abc import Iterable

from bob.errors import PreflightRefused, UsageError
from bob.operations.kind import Kind, SafetyCheck
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.state.view import ClusterView
from bob.storage import capacity, record, report
from bob.storage.hosts import STORAGE
from bob.storage.placement import COPIES, HDD, POOLS, SSD
from bob.storage.pools import Pools
from bob.waiting import Deadline

CLASS, ANY = "class", "any"


class NoteClass(Step[OperationContext]):
    """Record the pool's device class, which the next step applies."""

    name = "class"
    title = "Record the device class of the pool"

    def probe(self, context: OperationContext) -> Probe:
        noted = record.read(context).classes.get(context.target, "")
        return DONE if noted == _class(context.request) else needed("it has another one")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        classes = {**record.read(context).classes, context.target: _class(context.request)}
        record.update(context, classes=classes)


def _class(request: Request) -> str:
    return "" if request.params[CLASS] == ANY else str(request.params[CLASS])


def _disks(request: Request, view: ClusterView) -> list[report.DiskFacts]:
    seen = report.of_view(view).disks
    return [disk for disk in seen if disk.taken and _class(request) in ("", disk.device_class)]


class PlacePool(Kind):
    """Move the target pool to the device class in the parameter `class`: ssd, hdd or any."""

    name = "place-pool"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (record.SCOPE,)

    def check(self, request: Request, view: ClusterView) -> None:
        if (known := record.of_view(view)) is None:
            raise UsageError("this cluster has no Ceph", cure="Deploy it: bob deploy ceph")
        pools = [*POOLS, *(name for name, each in known.pools.items() if each.application != "rbd")]
        if request.target not in pools:
            raise UsageError(f"there is no pool {request.target}", cure=f"Use {', '.join(pools)}.")
        if (wanted := request.params[CLASS]) not in (SSD, HDD, ANY):
            raise UsageError(f"{wanted} is not a device class", cure=f"Use {SSD}, {HDD} or {ANY}.")
        if (count := len({disk.node for disk in _disks(request, view)})) < COPIES:
            raise PreflightRefused(
                f"{COPIES} hosts need a disk of class {wanted}, but {count} have one",
                cure="List the classes: bob storage explain",
            )

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        known, seen = record.of_view(view), report.of_view(view)
        classes = {**(known.classes if known else {}), request.target: _class(request)}
        beside = [pool for pool in seen.pools if classes.get(pool, "") in ("", _class(request))]
        stored = sum(seen.pools.get(pool, 0) for pool in beside)
        room = capacity.usable(capacity.domain_sizes(_disks(request, view)))
        if stored > report.NEAR_FULL * room:
            yield SafetyCheck(
                STORAGE, "its data would not fit on those disks", cure="Add disks first."
            )

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        yield "Ceph moves the pool's data in the background: bob storage status"

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (NoteClass(), Pools())


KIND = PlacePool()
