"""Start, stop or remove OSDs of this host.

args      {"start" | "stop" | "erase" | "remove": [OSD]}, each as `osds.Spec`; `erase` is for
          disks that a person has named, and comes before `remove`
payload   {uuid: key} of those to start
result    {"lost": [uuid]}: OSDs that have worked, and whose disk now reads as blank
          {"warnings": [text]}: OSDs that have worked and do not start, disks not erased
"""

from __future__ import annotations

import json
from typing import Any

from bob.agent.osds import LocalOsd, Spec
from bob.agent.work import Work
from bob.errors import Permanent, Temporary

NAME = "osds"


def run(work: Work) -> dict[str, Any]:
    """Raises when a new OSD cannot be created, after the others were started."""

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
