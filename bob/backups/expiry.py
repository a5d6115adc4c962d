"""The robot's removal of expired backups from a target."""

from __future__ import annotations

from collections.abc import Collection

from bob.backups import decide, records, removal, steps
from bob.backups.append_only import refuses_deletes
from bob.backups.repositories import Repositories
from bob.operations.step import OperationContext

PROTECTION = "check of the append-only mode"
LOST = "the server accepts deletes now; restore its setting, or remove the target and add it again"


def expire(
    context: OperationContext, target: Repositories, numbers: Collection[int] | None = None
) -> None:
    """Apply the retention rules. For an append-only target, only verify that it still is."""
    status = (known := records.read_all(context.consul))[context.target]
    if status.append_only:
        is_safe = refuses_deletes(target.first.repository.target)
        records.report(context.records, context.target, PROTECTION, "" if is_safe else LOST)
        return
    try:
        removal.expire(target, decide.rules(status, known.get(status.copy_of)), numbers)
    finally:
        steps.summarize(context, target)
