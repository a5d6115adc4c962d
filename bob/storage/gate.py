"""A precheck for commands that write to Ceph, which would block indefinitely if it is full."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from bob.state.operator_context import Context


def check_storage(context: Context) -> bool:
    """Return whether the cluster has a ready Ceph. Raises `Permanent` if Ceph is full."""
    from bob.errors import Permanent
    from bob.storage.judging import full
    from bob.storage.report import latest

    storage, report = latest(context.consul())
    if report and (trouble := full(report)):
        raise Permanent(f"Ceph is full: {trouble.what}", cure=trouble.cure)
    return storage is not None and storage.ready
