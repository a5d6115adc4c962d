"""`bob disk replace`: replace a failed or failing disk."""

from __future__ import annotations

import uuid
from collections.abc import Iterable
from functools import partial
from itertools import count

from bob.clients.ceph import Ask
from bob.errors import UsageError
from bob.operations.kind import DATA_LOSS, Kind, SafetyCheck
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.state.view import ClusterView
from bob.storage import db_devices, disks, osds, record, report, sensing
from bob.storage.capacity import BACKFILL_FULL
from bob.storage.disks import Disk
from bob.storage.hosts import COPY_SECONDS, STORAGE, overfills
from bob.storage.planning import DISKS, osd_on
from bob.storage.pools import Pools
from bob.storage.record import Osd
from bob.storage.steps import Ready
from bob.waiting import Deadline, wait_for
from inventory import Cluster

LOOK_SECONDS = 5.0
OSD, BY, REUSE, NEW_DB = "osd", "by", "reuse", "new_db"


class Retire(Step[OperationContext]):
    """Take the old OSD out of service.

    A working OSD is drained if the others can hold its data, and the next step erases it. Otherwise
    it is stopped with its data intact, and the robot purges it once the new disk is backfilled.
    """

    name = "retire"
    title = "Drain the OSD and remove it from Ceph"
    timeout = COPY_SECONDS

    def probe(self, context: OperationContext) -> Probe:
        is_in = context.request.params[OSD] in record.read(context).osds
        return needed("it is in use") if is_in else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        key, known = str(context.request.params[OSD]), record.read(context)
        question = ""
        if (number := known.osds[key].id) is not None:
            seen = sensing.look(record.ceph(context), known, 0.0)
            if seen.silent or _works(seen, number):
                record.ceph(context).ask(Ask("osd out", {"ids": [str(number)]}))
                question = osds.SAFE_TO_DESTROY if _drains(seen, number) else osds.OK_TO_STOP
                osds.await_consent(context, question, [str(number)], deadline)
        osds.retire(context, [key], deadline, drained=question == osds.SAFE_TO_DESTROY)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        """Mark the OSD `in` again, if it still exists."""
        osd = record.read(context).osds.get(str(context.request.params[OSD]))
        if osd and osd.id is not None:
            record.ceph(context).ask(Ask("osd in", {"ids": [str(osd.id)]}))


def _works(seen: report.Report, number: int) -> bool:
    return any(disk.id == number and disk.up for disk in seen.disks)


def _drains(seen: report.Report, number: int) -> bool:
    """Return whether the OSD is up and the others have room for all its data."""
    fill = report.fill_without(seen, [number])
    return _works(seen, number) and fill is not None and fill < BACKFILL_FULL


class AwaitNew(Step[OperationContext]):
    """Erase the old disk if safe, wait for the new one, and swap them in the inventory."""

    name = "new"
    title = "Erase the old disk if that is safe, and wait for the new one"
    timeout = COPY_SECONDS

    def probe(self, context: OperationContext) -> Probe:
        noted = _next(context.request) in record.read(context).osds
        return DONE if noted else needed(f"insert it into {_old(context.request).node}")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        old, by = _old(context.request), str(context.request.params.get(BY, ""))
        node, looks, found = old.node, count(1), list[Disk]()
        if not osds.purge(context, [context.request.params[OSD]], deadline, erase=True):
            context.say(f"{old.disk} is stopped but not erased: its data has one replica fewer")

        def find() -> Disk | None:
            if deadline.passed():
                return None  # a task would time out at once and blame the host
            args = {"look": next(looks), "light": old.disk, "on": True}
            told = context.tasks.run(node, self.name, DISKS, deadline, args)
            found[:] = [Disk.parse(disk) for disk in told["disks"]]
            known = record.read(context).osds
            used = {disks.locate(key, o, found) for key, o in known.items() if o.node == node}
            others = {osd.identity for osd in known.values()}
            free = [d for d in found if d not in used and not (d.wwid and d.identity in others)]
            return disks.successor(old, by, free, context.view().cluster.node(node).disks)

        wanted = (
            by or f"an empty disk of at least {disks.SIMILAR_SIZE * old.size / disks.GB:.0f} GB"
        )
        waiting = f"waiting for {wanted} in {node}, to replace {old.disk}"
        disk = wait_for(
            find,
            what=f"a new disk in {node}",
            cure="Insert it, then: bob op retry",
            meanwhile=lambda: context.say(waiting),
            deadline=deadline,
            interval=LOOK_SECONDS,
        )
        new = {_next(context.request): osd_on(node, disk, old.inventory_name or old.disk)}
        if disk.rotational:
            new = _with_db(context, new, found)
        context.tasks.run(node, self.name, DISKS, deadline, {"light": disk.alias, "on": False})
        context.records.change_cluster(lambda now: _with_disk(now, old, disk.alias))
        record.change(context, lambda now: now.model_copy(update={"osds": {**now.osds, **new}}))


def _with_db(context: OperationContext, new: dict[str, Osd], found: list[Disk]) -> dict[str, Osd]:
    """Give the new OSD a DB. With `new_db`, that SSD first takes the old one's inventory entry."""
    old, known = _old(context.request), record.read(context)
    own = {k: e for k, e in {**known.osds, **known.retired}.items() if e.node == old.node}
    following: dict[str, Osd] = {}
    if old.db and (ssd := context.request.params.get(NEW_DB)):
        former = (e for e in found if db_devices.is_on(old.db, e))
        for name in {old.db.disk, *(link for e in former for link in (e.path, *e.links))}:
            entry = Osd(node=old.node, disk=disks.DB_PREFIX + name, size=0)
            context.records.change_cluster(
                partial(_with_disk, old=entry, new=disks.DB_PREFIX + ssd)
            )
        following = {k: e for k, e in own.items() if e.db and e.db.disk == old.db.disk}
        wanted: Iterable[str] = [disks.DB_PREFIX + ssd]
    else:
        wanted = context.view().cluster.node(old.node).disks
    like_old = {key: each.model_copy(update={"db": old.db}) for key, each in new.items()}
    return osds.with_dbs(context, like_old, wanted, found, following)


def _next(request: Request) -> str:
    """Derive the new OSD's UUID from the old one, so it survives leader changes and retries."""
    return str(uuid.uuid5(uuid.UUID(str(request.params[OSD])), "next"))


def _old(request: Request) -> Osd:
    """Return the old OSD from the request, as the operation removes it from the record."""
    return Osd.model_validate({"size": 0, **request.params})


def _with_disk(cluster: Cluster, old: Osd, new: str) -> Cluster:
    """Return the inventory with the old disk's entry replaced by `new`."""
    names = (old.disk, old.inventory_name)
    nodes = tuple(
        each.model_copy(update={"disks": tuple(new if d in names else d for d in each.disks)})
        if each.name == old.node
        else each
        for each in cluster.nodes
    )
    return cluster.model_copy(update={"nodes": nodes})


class ReplaceDisk(Kind):
    """Replace the disk of one OSD. The target, such as "n2:sdb", is for display only.

    Parameters: `osd` (the old OSD's UUID) plus the fields of its record, `by` (the replacement
    disk), `reuse` (true if that is the old disk itself) and `new_db` (another SSD for its DB).
    """

    name = "replace-disk"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (record.SCOPE,)

    def check(self, request: Request, view: ClusterView) -> None:
        known = record.of_view(view)
        if known is None:
            raise UsageError("this cluster has no Ceph", cure="Deploy it: bob deploy ceph")
        node, disk = request.params["node"], request.params["disk"]
        if request.params[OSD] not in known.osds:
            raise UsageError(f"Ceph does not use {disk} of {node}", cure="bob disk ls")
        if not view.alive(node):
            raise UsageError(
                f"{node} is not responding",
                cure=f"Bring it back, or remove the whole node: bob remove-node {node}",
            )

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        known, seen = record.of_view(view), report.of_view(view)
        old = known.osds.get(request.params[OSD]) if known else None
        if old is None or old.id is None:
            return
        if _works(seen, old.id):
            yield from overfills(view, [old])
            if old.node in seen.needed:
                yield SafetyCheck(
                    STORAGE,
                    f"without {old.disk} of {old.node}, some data would be unavailable",
                    cure="Wait until recovery has finished: bob storage status.",
                    may_pass=True,
                )
        if request.params.get(REUSE) and not _drains(seen, old.id):
            yield SafetyCheck(
                DATA_LOSS,
                f"{old.disk} would be erased before its data is replicated to other disks",
                cure="Use another disk.",
            )

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Retire(), AwaitNew(), osds.StartOsds(), Pools(), Ready())


KIND = ReplaceDisk()
