"""Ceph's safety checks and steps for node maintenance and removal."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from bob.clients.ceph import Ask
from bob.errors import Temporary
from bob.keys import CEPH_KEYS
from bob.operations.kind import SafetyCheck
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.state.view import ClusterView
from bob.storage import osds, record, report
from bob.storage.capacity import BACKFILL_FULL
from bob.storage.monitors import CEPH, forget_monitor, monitors
from bob.storage.placement import COPIES, PARITY
from bob.storage.pools import Pools
from bob.storage.record import Osd
from bob.waiting import Deadline, wait_for

STORAGE = "storage"
"""The name of these safety checks, as given to `--accept`."""
REST_SECONDS = 600.0
COPY_SECONDS = 24 * 3600.0  # a large host over a slow network
LOOK_SECONDS = 2.0
NOOUT = "noout"


def rests(view: ClusterView, node: str) -> Iterator[SafetyCheck]:
    """Object if data would be unavailable while the host's OSDs are down."""
    vital = view.storage.get("report", {}).get("needed", ())
    if view.alive(node) and node in vital and len(view.specs) > 1:
        yield SafetyCheck(
            STORAGE,
            f"without {node}, some Ceph data would be unavailable",
            cure="Wait until recovery has finished: bob storage status.",
            may_pass=True,
        )


def leaves(view: ClusterView, node: str) -> Iterator[SafetyCheck]:
    """Object if the remaining hosts could not hold all replicas."""
    known = record.of_view(view)
    if known is None or not known.disks_of(node):
        return
    others = {osd.node for osd in known.osds.values()} - {node}
    if len(others) < COPIES:
        yield SafetyCheck(
            STORAGE,
            f"{len(others)} hosts with disks would be left for {COPIES} replicas: one more failure "
            "would block all writes",
            cure="Add a host with disks first (bob add-node).",
        )
    left = [each for each in report.of_view(view).disks if each.node != node]
    for name, pool in known.pools.items():
        hosts = {e.node for e in left if known.classes.get(name, "") in ("", e.device_class)}
        if pool.chunks and len(hosts) < pool.chunks + PARITY:
            what = f"the erasure-coded pool {name} needs {pool.chunks + PARITY} hosts"
            yield SafetyCheck(
                STORAGE, what, cure="Add a host with such disks first (bob add-node)."
            )
    yield from overfills(view, known.disks_of(node).values())


def overfills(view: ClusterView, leaving: Iterable[Osd]) -> Iterator[SafetyCheck]:
    """Object if the remaining OSDs have no room for the data of the `leaving` ones."""
    fill = report.fill_without(
        report.of_view(view), [osd.id for osd in leaving if osd.id is not None]
    )
    if fill is not None and fill >= BACKFILL_FULL:
        yield SafetyCheck(
            STORAGE,
            f"the other disks would be {fill:.0%} full, and Ceph stops backfilling at 90%",
            cure="Add disks first (bob deploy ceph), or delete data.",
        )


class Rest(Step[OperationContext]):
    """Set `noout` on this host only, so Ceph does not rebalance it but handles other failures."""

    name = "storage"
    title = "Set noout on its OSDs, if it has any"
    timeout = REST_SECONDS

    def probe(self, context: OperationContext) -> Probe:
        if not _numbers(context):
            return DONE
        return DONE if _told(context) else needed("Ceph would rebalance all their data")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        if not (numbers := _numbers(context)):
            return
        ceph = record.ceph(context)
        accepted = STORAGE in context.operation.accepted or len(context.view().specs) == 1
        wait_for(
            lambda: accepted or osds.agrees(ceph, osds.OK_TO_STOP, numbers),
            what=f"the OSDs of {context.target} ok to stop",
            meanwhile=lambda: context.say("waiting until its OSDs are ok to stop"),
            deadline=deadline,
            interval=LOOK_SECONDS,
            late=Temporary,
        )
        ceph.ask(Ask("osd set-group", {"flags": NOOUT, "who": [context.target]}))

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        if _numbers(context) and _told(context):
            ask = Ask("osd unset-group", {"flags": NOOUT, "who": [context.target]})
            record.ceph(context).ask(ask)


class Wake(Rest):
    """Unset `noout` on the host after maintenance."""

    title = "Unset noout on its OSDs, if it has any"

    def probe(self, context: OperationContext) -> Probe:
        told = _numbers(context) and _told(context)
        return needed("noout is set") if told else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        self.undo(context, deadline)


class GiveBack(Step[OperationContext]):
    """Remove a host, alive or dead, from Ceph. Its disks are erased once they are drained.

    If the host is dead, or no other OSD can take the data, its OSDs are only retired and the robot
    purges them later.
    """

    name = "storage"
    title = "Drain its OSDs and remove the host from Ceph, if it has any"
    timeout = COPY_SECONDS

    def probe(self, context: OperationContext) -> Probe:
        known = record.find(context)
        if known is None or not known.founded:
            return DONE
        is_in = {*known.hosts, *known.mons, *(osd.node for osd in known.osds.values())}
        return needed("it is part of Ceph") if context.target in is_in else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        node, known = context.target, record.read(context)
        drained = False
        if numbers := _numbers(context):
            record.ceph(context).ask(Ask("osd out", {"ids": numbers}))
            Pools(leaving=node).apply(context, deadline)
            others = {osd.node for osd in known.osds.values()} - {node}
            question = osds.SAFE_TO_DESTROY if len(others) >= COPIES else osds.OK_TO_STOP
            if context.view().alive(node):
                osds.await_consent(context, question, numbers, deadline)
                drained = question == osds.SAFE_TO_DESTROY
        osds.retire(context, known.disks_of(node), deadline, drained=drained)
        retired = [key for key, osd in record.read(context).retired.items() if osd.node == node]
        if not osds.purge(context, retired, deadline, erase=True):
            context.say("its OSDs are retired, and purged once their data is fully replicated")
        if context.view().alive(node):
            limit = Deadline(REST_SECONDS, deadline.clock)
            context.tasks.run(node, self.name, CEPH, limit, {"remove": ["mon", "mgr"]})
        if node in monitors(context)[0]:
            forget_monitor(context, node, deadline)
        record.ceph(context).ask(
            Ask("osd crush rm", {"name": node}, may_fail=True),
            Ask("auth rm", {"entity": f"mgr.{node}"}, may_fail=True),
        )
        context.records.put(f"{CEPH_KEYS}mgr.{node}", None)
        record.change(context, lambda now: now.without(node))

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        """Mark the host's OSDs `in` again."""
        if numbers := _numbers(context):
            record.ceph(context).ask(Ask("osd in", {"ids": numbers}))


def _numbers(context: OperationContext) -> list[str]:
    """Return the target's OSD ids, or an empty list if Ceph is not deployed."""
    known = record.find(context)
    own = known.disks_of(context.target).values() if known and known.founded else ()
    return osds.numbers_of(own)


def _told(context: OperationContext) -> bool:
    flags = record.ceph(context).get("osd dump").get("crush_node_flags", {})
    return NOOUT in flags.get(context.target, ())
