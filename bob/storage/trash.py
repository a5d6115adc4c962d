"""Frees the space of deleted images and volumes.

One that still has clones stays in RBD's trash. Ceph removes it after the last clone has gone.
"""

from __future__ import annotations

import json

from bob.clients.ceph import Ask, CephRefused
from bob.errors import Temporary
from bob.operations.record import ROBOT
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.storage import record
from bob.waiting import Deadline

INTERVAL = "1h"
SCHEDULE = "rbd trash purge schedule"


class PurgeSchedule(Step[OperationContext]):
    """Schedule the purge of RBD's trash, keeping any schedule that the operator has set."""

    name = "trash"
    title = "Schedule the purge of deleted images and volumes"

    def probe(self, context: OperationContext) -> Probe:
        if context.operation.requested_by == ROBOT:
            return DONE  # the robot's repairs must not wait for a manager
        missing = _unscheduled(context)
        return needed(f"no schedule for {', '.join(missing)}") if missing else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        for pool in _unscheduled(context):
            _ask(context, "add", level_spec=f"{pool}/", interval=INTERVAL)


def _unscheduled(context: OperationContext) -> list[str]:
    levels = json.loads(_ask(context, "list") or "{}")
    scheduled = {level["name"] for level in levels.values()}
    pools = record.read(context).image_pools
    return [pool for pool in pools if pool != "vms" and f"{pool}/" not in scheduled]


def _ask(context: OperationContext, verb: str, **args: str) -> str:
    try:
        return record.ceph(context).ask(Ask(f"{SCHEDULE} {verb}", args, manager=True))[0]
    except CephRefused as error:  # the manager is still starting
        raise Temporary(error.message, delay=2.0) from error
