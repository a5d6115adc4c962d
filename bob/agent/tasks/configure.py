"""Install this node's configuration files, and restart the units that use them.

payload   the files, encoded by `bob.state.node_material.encode_files`
args      {"stop": […], "restart": […], "start": […], "anew": […]}: unit names
          {"remove": […]}: globs of files to delete unless they are in the payload
          {"forget_raft": true}
          {"unheard": […]}: units not to wait for, as they may be cut off or broken
result    {"changed": [paths], "restarted": [units], "stale": [units left alone]}

The `stop` units are stopped and disabled first, and then changed files are replaced. Next the
`restart` and `start` units are brought up in order: restarted if one of their files was replaced
since they started, started if they are down, and otherwise left alone. Each must be ready before
the next is touched, unless it is in `unheard`. The `anew` units always restart.

`forget_raft` deletes the units' Raft state, if any, while they are stopped, so that a former server
can never return with stale state. Consul agents first leave their pool as servers. Otherwise the
others would keep sending gRPC requests, for minutes, to the client that returns under the same name
(`lanNodeUpdate` in agent/consul/server_serf.go considers only servers). Finally the snapshots that
the robot took here are deleted, as they contain every secret.

Without a payload only the units are handled. If bob-agent itself is stale, it exits after writing
the result, and systemd restarts it with the new files.
"""

from __future__ import annotations

import shutil
from contextlib import suppress
from pathlib import Path
from typing import Any

from bob.agent import files
from bob.agent.units import Units
from bob.agent.work import Work
from bob.provision.agents import (
    BOB_SNAPSHOTS,
    BOB_UNIT,
    DATA_ROOT,
    LEAVE_SECONDS,
    NOMAD_UNIT,
    units_reading,
)

NAME = "configure"
# A server's Raft state. The second file records when it last ran as a server.
CONSUL_RAFT = ("raft", "server_metadata.json")
NOMAD_RAFT = ("server",)


def run(work: Work) -> dict[str, Any]:
    """Apply the configuration. Raises `Temporary` if a unit fails to start."""
    units = Units(work.machine, work.deadline)
    for unit in work.names("stop"):
        units.stop(unit, disable=True)
    changed = _write(work, units, _unwanted(work))
    units.mark(work.names("anew"))
    wanted = dict.fromkeys((*work.names("restart"), *work.names("start"), *work.names("anew")))
    unheard = work.names("unheard")
    restarted = []
    for unit in wanted:
        if unit == BOB_UNIT or not units.there(unit):
            continue
        work.say(f"configure: {unit}")
        if work.args.get("forget_raft"):
            _forget_raft(work, units, unit)
        if units.bring_up(unit, wait=unit not in unheard):
            restarted.append(unit)
    if work.args.get("forget_raft"):
        _remove(work.machine.path(BOB_SNAPSHOTS))
    left = sorted(unit for unit in units.stale() if not _forgiven(units, unit))
    if BOB_UNIT in left:
        work.afterwards.append(lambda: _end(work, units))
    return {"changed": changed, "restarted": restarted, "stale": left}


def _unwanted(work: Work) -> set[str]:
    """Return this host's files that match a `remove` glob."""
    found = (place for pattern in work.names("remove") for place in work.machine.matching(pattern))
    return set(found)


def _write(work: Work, units: Units, unwanted: set[str]) -> list[str]:
    """Mark the affected units stale, delete unwanted files and replace changed ones."""
    if work.payload is None:
        return []
    from bob.state.node_material import decode_files  # lazy: pulls in the certificate code

    wanted = decode_files(work.payload)
    unwanted = unwanted.difference(file.path for file in wanted)
    differing = files.differing(work.machine, wanted)
    paths = [*sorted(unwanted), *(file.path for file in differing)]
    units.mark(units_reading(paths))
    for place in map(work.machine.path, unwanted):
        place.unlink(missing_ok=True)
        with suppress(OSError):  # the directory is not empty
            place.parent.rmdir()
    files.replace(work.machine, *differing)
    if units.stale():  # also covers an earlier attempt that was interrupted
        units.reload()
    return paths


def _forget_raft(work: Work, units: Units, unit: str) -> None:
    names = NOMAD_RAFT if unit == NOMAD_UNIT else CONSUL_RAFT
    places = [work.machine.path(DATA_ROOT / unit / name) for name in names]
    if not any(place.exists() for place in places):
        return
    units.mark([unit])  # ensures a restart even if the task is interrupted
    if unit != NOMAD_UNIT:  # the robot removes a Nomad server from its peers
        units.interrupt(unit, LEAVE_SECONDS)
    units.stop(unit)
    for place in places:
        _remove(place)


def _remove(place: Path) -> None:
    """Delete a file or directory atomically."""
    aside = place.with_name(f"{place.name}.forgotten")
    if aside.is_dir():
        shutil.rmtree(aside)
    if place.is_dir():
        place.rename(aside)
        shutil.rmtree(aside)
    else:
        place.unlink(missing_ok=True)


def _forgiven(units: Units, unit: str) -> bool:
    """Clear a stopped unit's stale mark, and return whether it was cleared.

    Such a unit reads the current files when it next starts.
    """
    if unit == BOB_UNIT or units.active(unit):
        return False
    units.unmark(unit)
    return True


def _end(work: Work, units: Units) -> None:
    units.ends(BOB_UNIT)
    work.end("its configuration was replaced")
