"""The host's part in `bob storage recover`. No disk is written to.

args      {}: only report whether there is a monitor
          {"collect": [OSD]}: stop these OSDs, the monitor and the manager, and read the maps
          {"mon": {"fsid": …, "mons": {node: address}}}: start a monitor with those maps
          {"end_vms": true}: end the VMs that used Ceph when the maps were read
payload   {"osds": {uuid: key}} to collect, {"keyring": text} for the monitor
result    {"monitor": bool}, {"epoch": the newest map, "missing": [unread OSDs]} or {"vms": [id]}
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import Any

from bob.agent import cut_off_vms, monitor
from bob.agent.osds import LocalOsd, Spec
from bob.agent.units import Units
from bob.agent.work import Work
from bob.errors import Temporary

NAME = "rebuild-monitor"


def run(work: Work) -> dict[str, Any]:
    """Do the part that the arguments select."""
    if work.args.get("end_vms"):
        return {"vms": cut_off_vms.end(work.machine)}
    secrets = json.loads(work.payload or b"{}")
    units, unit = Units(work.machine, work.deadline), f"ceph-mon@{work.node}"
    if "collect" in work.args:
        units.stop(f"ceph-mgr@{work.node}")  # it would not join the rebuilt monitor
        units.stop(unit, disable=True)
        monitor.set_aside(work)
        cut_off_vms.note(work.machine)
        return _collect(work, [Spec(**osd) for osd in work.args["collect"]], secrets["osds"])
    if mon := work.args.get("mon"):
        monitor.create(work, mon, secrets, rebuild=True)
        units.bring_up(unit, wait=False)
    return {"monitor": monitor.exists(work)}


def _collect(work: Work, specs: Iterable[Spec], keys: Mapping[str, str]) -> dict[str, Any]:
    directories, missing = [], []
    for spec in specs:
        osd = LocalOsd(work, spec)
        osd.stop()
        try:
            found = osd.prepare(keys[spec.uuid])
        except Temporary as error:
            work.say(f"ceph: {error.message}")
            found = False
        if found:
            directories.append(osd.directory)
        else:
            missing.append(spec.id)
    return {"epoch": monitor.collect(work, directories), "missing": missing}
