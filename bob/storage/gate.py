"""Commands that write to Ceph ask first whether it is full: they would wait for ever."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from bob.state.operator_context import Context


def check_storage(context: Context) -> bool:
    """Whether the cluster has Ceph. Raises `Permanent` when that takes no writes."""
    from bob.errors import Permanent
    from bob.storage.judging import full
    from bob.storage.report import latest

    storage, report = latest(context.consul())
    if report and (trouble := full(report)):
        raise Permanent(f"Ceph is full: {trouble.what}", cure=trouble.cure)
    return storage is not None and storage.ready
