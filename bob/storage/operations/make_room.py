"""`bob storage make-room`: unblock a full Ceph, where even deleting data requires writes."""

from __future__ import annotations

from bob.clients.ceph import Ask
from bob.errors import UsageError
from bob.operations.kind import Kind
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.state.view import ClusterView
from bob.storage import record
from bob.storage.report import FULL, RESERVE
from bob.storage.sensing import is_reserve_open
from bob.waiting import Deadline


class OpenReserve(Step[OperationContext]):
    """Raise the full ratio. The robot restores it as soon as there is enough free space."""

    name = "reserve"
    title = "Raise Ceph's full ratio"

    def probe(self, context: OperationContext) -> Probe:
        opened = is_reserve_open(record.ceph(context).get("osd dump"))
        return DONE if opened else needed("it is not raised")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        record.ceph(context).ask(Ask("osd set-full-ratio", {"ratio": RESERVE}))

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        record.ceph(context).ask(Ask("osd set-full-ratio", {"ratio": FULL}))


class MakeRoom(Kind):
    """Raise Ceph's full ratio temporarily. The target is `ceph`."""

    name = "make-room"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return ("storage-reserve",)  # a separate scope: a disk replacement may be waiting for this

    def check(self, request: Request, view: ClusterView) -> None:
        known = record.of_view(view)
        if known is None or not known.founded:
            raise UsageError("this cluster has no Ceph", cure="Deploy it: bob deploy ceph")

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (OpenReserve(),)


KIND = MakeRoom()
