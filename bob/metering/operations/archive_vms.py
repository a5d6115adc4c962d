"""Purges Nova's records of VMs that were deleted long ago. The usage ledger keeps its own."""

from __future__ import annotations

import time

from bob.cloud.upgrade.commands import Commands, Run
from bob.errors import Permanent
from bob.metering.duties.archive import KIND as NAME
from bob.metering.duties.archive import NOVA, note_attempt
from bob.monitoring import documents
from bob.operations.kind import Kind
from bob.operations.once import Once
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.services.catalogue import own_catalogue
from bob.services.specs import read_spec
from bob.services.steps import catalogue_in
from bob.state.view import ClusterView
from bob.waiting import Deadline
from healthcheck.findings import Finding, Level

KEPT_DAYS = 180
# nova-manage fails on a table that it has no model for, unless it is told to skip that.
# It returns 1 when it has archived something.
MANAGE = (
    "from nova.cmd import manage; from nova.db.main import models; "
    'models.REMOVED_TABLES.add("bob_once"); raise SystemExit(manage.main() not in (0, 1))'
)
COMMAND = (
    f"python3 -c '{MANAGE}' db archive_deleted_rows --until-complete --all-cells --purge "
    f'--before "$(date -u -d "{KEPT_DAYS} days ago" +%F)"'
)


class Purge(Once):
    """Runs nova-manage's purge in small transactions while the APIs stay online."""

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
        documents.report(context.consul, NAME)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        Commands(context, self.name).end([NOVA])
        finding = Finding(
            Level.WARNING,
            "Nova's database",
            "the weekly purge of deleted VMs has failed",
            f"Bob tries again in a week. See why: bob op show {context.operation.id}",
        )
        documents.report(context.consul, NAME, finding)


class ArchiveVms(Kind):
    """Purges long-deleted VMs from Nova's database. The target is `nova`."""

    name = NAME
    rolls_back = True

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (NAME, "cloud")

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Purge(),)


KIND = ArchiveVms()
