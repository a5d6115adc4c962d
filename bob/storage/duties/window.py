"""Pause Ceph's rebalancing outside its window."""

from __future__ import annotations

from collections.abc import Sequence

from bob.clients.ceph import Ask
from bob.operations.duty import Action, Do, Memory
from bob.operations.step import LeaderContext
from bob.state.view import ClusterView
from bob.storage import record, report, window


class WindowKeeper:
    """The duty that sets and unsets `norebalance`. Without a window, it leaves the flag alone."""

    name = "storage-window"
    interval = 15.0

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        if not (known := record.of_view(view)) or not known.window:
            return ()
        seen = report.of_view(view)
        if seen.silent or (wait := window.must_wait(known, seen, seen.at)) == seen.paused:
            return ()

        def switch(context: LeaderContext) -> None:
            verb = "set" if wait and record.read(context).window else "unset"
            record.ceph(context).ask(Ask(f"osd {verb}", {"key": window.FLAG}))

        return (Do(f"{'pause' if wait else 'resume'} Ceph's rebalancing", switch),)


DUTY = WindowKeeper()
