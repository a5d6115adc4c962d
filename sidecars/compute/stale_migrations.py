"""Refuses a live migration whose request waited in the queue while the source was down.

At its start, nova-compute clears the VM's task state, and then finds the request in its queue. It
would migrate the VM, fail to record that, and leave it in ERROR. After a host's failure, the VM
may even have been evacuated.
"""

from __future__ import annotations

import logging
from typing import Any

MIGRATING = "migrating"
REASON = "the source's nova-compute has restarted since the request"
LOG = logging.getLogger(__name__)


def _stored(context: Any, instance: Any) -> Any:
    return instance.get_by_uuid(context, instance.uuid, expected_attrs=[])


def refuse_stale_checks(manager: Any, refusal: Any) -> None:
    """Patch the class `ComputeManager` to raise `refusal`, for which the conductor rolls back."""
    check = manager.check_can_live_migrate_source

    def checking(self: Any, context: Any, instance: Any, **named: Any) -> Any:
        if _stored(context, instance).task_state != MIGRATING:
            raise refusal(reason=REASON)
        return check(self, context, instance=instance, **named)

    manager.check_can_live_migrate_source = checking


def cancel_stale_starts(manager: Any) -> None:
    """Patch the class `ComputeManager` to cancel a migration that went stale after its check.

    The conductor does not wait for this request, so the source returns the allocations itself.
    """
    start = manager.live_migration

    def starting(self: Any, context: Any, *, instance: Any, migration: Any, **named: Any) -> None:
        current = _stored(context, instance)
        if (current.host, current.task_state) == (self.host, MIGRATING):
            start(self, context, instance=instance, migration=migration, **named)
            return
        LOG.warning("Cancelling the live migration of %s: %s", instance.uuid, REASON)
        if migration.get_by_id(context, migration.id).status == "accepted":
            self._set_migration_status(migration, "error")
        if current.host == self.host:
            self._revert_allocation(context, current, migration)
        else:
            self._delete_allocation_after_move(context, current, migration)

    manager.live_migration = starting


def install() -> None:
    """Patch Nova. Call this before nova-compute starts."""
    from nova.compute.manager import ComputeManager
    from nova.exception import MigrationPreCheckError

    refuse_stale_checks(ComputeManager, MigrationPreCheckError)
    cancel_stale_starts(ComputeManager)
