"""Purge retired OSDs once that is safe, and finalise an upgrade once all OSDs have it."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from bob.clients.ceph import Ask
from bob.operations.duty import Action, Do, Memory, Submit
from bob.operations.record import Request
from bob.operations.step import LeaderContext
from bob.state.view import ClusterView
from bob.storage import record, report
from bob.storage.operations.purge_osds import PurgeOsds

UPGRADED = re.compile(r"all OSDs are running (\w+) or later")


class OsdKeeper:
    """The duty that requests OSD purges and raises `require-osd-release`."""

    name = "storage-osds"
    interval = 30.0

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        return tuple(_actions(view)) if record.SCOPE not in view.held else ()


def _actions(view: ClusterView) -> Iterator[Action]:
    known, seen = record.of_view(view), report.of_view(view)
    if known and known.retired and seen.purgeable:
        yield Submit(Request(PurgeOsds.name, record.NAME), "their data is fully replicated")
    upgraded = UPGRADED.match(seen.checks.get("OSD_UPGRADE_FINISHED", ""))
    # Ceph considers only OSDs that are up. One that is down may still run the old release.
    if upgraded and all(disk.up for disk in seen.disks):
        release = upgraded[1]

        def require(context: LeaderContext) -> None:
            record.ceph(context).ask(Ask("osd require-osd-release", {"release": release}))

        yield Do(f"require Ceph {release} of all OSDs", require)


DUTY = OsdKeeper()
