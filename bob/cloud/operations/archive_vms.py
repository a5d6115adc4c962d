"""Purges Nova's records of VMs that were deleted long ago. The usage ledger keeps its own."""

from __future__ import annotations

import time

from bob.cloud.duties.archive import KIND as NAME
from bob.cloud.duties.archive import NOVA, note_attempt
from bob.cloud.upgrade.commands import Commands, Run
from bob.errors import Permanent
from bob.operations.kind import Kind
from bob.operations.once import Once
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.services.catalogue import own_catalogue
from bob.services.specs import read_spec
from bob.services.steps import catalogue_in
from bob.state.view import ClusterView
from bob.waiting import Deadline

KEPT_DAYS = 180
# It exits with 1 when it has archived something.
COMMAND = (
    "nova-manage db archive_deleted_rows --until-complete --all-cells --purge "
    f'--before "$(date -u -d "{KEPT_DAYS} days ago" +%F)" || [ $? = 1 ]'
)


class Purge(Once):
    """It runs beside the APIs, in small transactions."""

    name = "purge"
    title = f"Purge the VMs that were deleted more than {KEPT_DAYS} days ago"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        note_attempt(context, time.time())
        spec = read_spec(context.consul, NOVA)
        if spec is None or not spec.image:
            raise Permanent("Nova is not deployed")
        runs = {NOVA: Run(spec, spec.image, [COMMAND])}
        Commands(context, self.name).carry_out(
            catalogue_in(context, own_catalogue()), runs, deadline
        )

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        Commands(context, self.name).end([NOVA])


class ArchiveVms(Kind):
    """The target is `nova`."""

    name = NAME
    rolls_back = True

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (NAME, "cloud")

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Purge(),)


KIND = ArchiveVms()
