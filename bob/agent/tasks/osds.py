"""Start, stop or remove OSDs on this host.

args      {"start" | "stop" | "erase" | "remove": [OSD]}, each as `osds.Spec`; `erase` is for
          disks that the user named, and runs before `remove`
payload   {uuid: key} of the OSDs to start
result    {"lost": [uuid]}: OSDs that were once up, and whose disk is now blank
          {"warnings": [text]}: OSDs that were once up but do not start, and disks not erased
"""

from __future__ import annotations

import json
from typing import Any

from bob.agent.osds import LocalOsd, Spec
from bob.agent.work import Work
from bob.errors import Permanent, Temporary

NAME = "osds"


def run(work: Work) -> dict[str, Any]:
    """Apply the actions. If a new OSD cannot be created, raise after starting the others."""

    def specs(verb: str) -> list[Spec]:
        return [Spec(**osd) for osd in work.args.get(verb, ())]

    lost, warnings, errors = [], [], []
    for spec in specs("stop"):
        LocalOsd(work, spec).stop()
    for spec in specs("erase"):
        if why := LocalOsd(work, spec).erase():
            warnings.append(f"{spec.disk} was not erased: {why}")
    for spec in specs("remove"):
        LocalOsd(work, spec).remove()
    keys = json.loads(work.payload or b"{}")
    for spec in specs("start"):
        try:
            if not LocalOsd(work, spec).start(keys[spec.uuid]):
                lost.append(spec.uuid)
        except (Permanent, Temporary) as error:
            if spec.worked:
                warnings.append(f"osd.{spec.id} stays down: {error.message}")
            else:
                errors.append(error)
    if errors:
        raise errors[0]
    return {"lost": lost, "warnings": warnings}
