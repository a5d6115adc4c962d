"""`bob storage purge`: remove retired OSDs from Ceph. The robot also requests this."""

from __future__ import annotations

from collections.abc import Iterable

from bob.errors import Permanent
from bob.operations.kind import DATA_LOSS, Kind, SafetyCheck
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.state.view import ClusterView
from bob.storage import osds, record, report
from bob.waiting import Deadline


class Purge(Step[OperationContext]):
    """Purge the retired OSDs without erasing their disks."""

    name = "purge"
    title = "Purge the retired OSDs"

    def probe(self, context: OperationContext) -> Probe:
        left = record.read(context).retired
        return needed(f"{len(left)} are retired") if left else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        if not osds.purge(context, record.read(context).retired, deadline):
            raise Permanent("Ceph may still need their data", cure="bob storage status")


class PurgeOsds(Kind):
    """Purge all retired OSDs. The target is `ceph`."""

    name = "purge-osds"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (record.SCOPE,)

    def done(self, request: Request, view: ClusterView) -> str:
        known = record.of_view(view)
        return "" if known and known.retired else "no OSD is retired"

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        if not report.of_view(view).purgeable:
            yield SafetyCheck(
                DATA_LOSS,
                "retired OSDs may hold data that has too few replicas elsewhere",
                cure="The robot purges them once recovery has finished: bob storage status.",
            )

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Purge(),)


KIND = PurgeOsds()
