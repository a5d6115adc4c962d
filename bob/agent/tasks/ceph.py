"""Create Ceph's monitor and manager on this host, or remove them.

args      {"mon": {"fsid": …, "mons": {node: address}}}: a monitor, and a manager if there is a
          key for one; `mons` are the first monitors, and nobody needs them once there are some
          {"remove": ["mon", "mgr"]}: first of all, with all they keep
payload   {"keyring": text, "monmap": text, "mgr": key}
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
    """See above."""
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
