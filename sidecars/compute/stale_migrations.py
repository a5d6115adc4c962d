"""Refuses a live migration that was requested while the source's nova-compute was down.

At its start, nova-compute clears the VM's task state, and then finds the request in its queue. It
would migrate the VM, fail to record that, and leave it in ERROR.
"""

from __future__ import annotations

from typing import Any

MIGRATING = "migrating"


def refuse_stale_requests(manager: Any, refusal: Any) -> None:
    """Patch the class `ComputeManager` to raise `refusal`, for which the conductor rolls back."""
    check = manager.check_can_live_migrate_source

    def checking(self: Any, context: Any, instance: Any, **named: Any) -> Any:
        if instance.get_by_uuid(context, instance.uuid, expected_attrs=[]).task_state != MIGRATING:
            raise refusal(reason="the source's nova-compute has restarted since the request")
        return check(self, context, instance=instance, **named)

    manager.check_can_live_migrate_source = checking


def install() -> None:
    """Patch Nova. Call this before nova-compute starts."""
    from nova.compute.manager import ComputeManager
    from nova.exception import MigrationPreCheckError

    refuse_stale_requests(ComputeManager, MigrationPreCheckError)
