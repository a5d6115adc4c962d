"""Restore Ceph's normal full ratio as soon as there is enough free space."""

from __future__ import annotations

from collections.abc import Sequence

from bob.clients.ceph import Ask
from bob.operations.duty import Action, Do, Memory
from bob.operations.step import LeaderContext
from bob.state.view import ClusterView
from bob.storage import record
from bob.storage.judging import fullest
from bob.storage.report import FULL, ROOM, of_view

INTERVAL = 30.0


class ReserveKeeper:
    """The duty that lowers the full ratio after `bob storage make-room` has raised it."""

    name = "storage-reserve"
    interval = INTERVAL

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        report = of_view(view)
        if not report.reserve_open or fullest(report) >= ROOM:
            return ()
        return (Do("restore Ceph's full ratio", _close),)


def _close(context: LeaderContext) -> None:
    record.ceph(context).ask(Ask("osd set-full-ratio", {"ratio": FULL}))


DUTY = ReserveKeeper()
