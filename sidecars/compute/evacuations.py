"""Lets nova-compute close all evacuation records of its host when it starts.

Nova closes one for each VM. After a repeated evacuation another stays open: then Nova refuses to
lift the host's force-down, or destroys the VM at a later start if it has moved back.
"""

from __future__ import annotations

from typing import Any

MAX_PASSES = 100


def close_all_records(manager: Any) -> None:
    """Patch the class `ComputeManager` to repeat its cleanup while that closes records."""
    clean = manager._destroy_evacuated_instances

    def cleaning(*args: Any) -> dict[str, Any]:
        evacuated: dict[str, Any] = {}
        for _ in range(MAX_PASSES):
            records = clean(*args)
            evacuated |= records
            if not any(each.status == "completed" for each in records.values()):
                break
        return evacuated

    manager._destroy_evacuated_instances = cleaning


def install() -> None:
    """Patch Nova. Call this before nova-compute starts."""
    from nova.compute.manager import ComputeManager

    close_all_records(ComputeManager)
