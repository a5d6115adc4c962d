"""Create Ceph's monitor and manager on this host, or remove them.

args      {"mon": {"fsid": …, "mons": {node: address}}}: create a monitor; `mons` lists the
          initial monitors and is only needed to bootstrap
          {"remove": ["mon", "mgr"]}: remove these first, with all their data
payload   {"keyring": text, "monmap": text, "mgr": key}; with a `mgr` key, create a manager
"""

from __future__ import annotations

import json
from typing import Any

from bob.agent import monitor
from bob.agent.ceph_daemons import (
    directory_of,
    keep_key,
    remove,
)
from bob.agent.units import Units
from bob.agent.work import Work

NAME = "ceph"


def run(work: Work) -> dict[str, Any]:
    """Remove, then create and start, the requested daemons."""
    secrets = json.loads(work.payload) if work.payload else {}
    units = Units(work.machine, work.deadline)
    for kind in work.names("remove"):
        remove(work, units, kind, work.node)
    if mon := work.args.get("mon"):
        monitor.create(work, mon, secrets)
        units.bring_up(f"ceph-mon@{work.node}", wait=False)
    if key := secrets.get("mgr"):
        keep_key(directory_of(work, "mgr", work.node), f"mgr.{work.node}", key)
        units.bring_up(f"ceph-mgr@{work.node}", wait=False)
    return {}
