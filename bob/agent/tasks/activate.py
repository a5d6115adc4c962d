"""Switch program symlinks to other versions, and restart the units that run them.

args      {"programs": {"nomad": "/opt/bob/store/nomad-<sum>/nomad", …}, "restart": [units]}
          {"look": true}: change nothing, and fail unless these versions are active
          {"unheard": […]}: as for `configure`
result    {"changed": [programs], "restarted": [units]}

Nothing is touched unless all versions are already in the store. The `restart` units are restarted
in order if a link has changed since they started, each becoming ready before the next. If one fails
to start, the previous versions are restored and restarted, because a node without its Consul agent
would be unreachable.

If bob-agent is among the units, it exits after writing the result. A transient systemd unit then
watches the new process, which must report ready and stay active for several seconds. Otherwise its
link is rolled back.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path, PurePosixPath
from shlex import quote
from typing import Any

from bob import logs
from bob.agent.machine import Machine, Ran
from bob.agent.units import Units
from bob.agent.work import TASK_SECONDS, Work
from bob.errors import DeadlinePassed, Permanent, Temporary
from bob.provision.agents import BIN_DIR, BOB_UNIT
from bob.provision.install import STORE
from bob.waiting import Deadline, wait_for

NAME = "activate"
TRIAL_UNIT = "bob-agent-trial"
PROGRAM = re.compile(r"[a-z][a-z0-9-]*")
LOOKS = 60  # one poll per second; on a busy host, Python and our libraries take 20 s to start
IN_A_ROW = 5
START_SECONDS = 15.0


def begin_trial(machine: Machine, former: str) -> None:
    """Start the unit that watches the next agent process and can roll it back to `former`."""
    try:
        ran = machine.run(
            "systemd-run", "--collect", "--no-block", f"--unit={TRIAL_UNIT}",
            "/bin/sh", "-c", trial_script(os.getpid(), former),
            timeout=START_SECONDS,
        )  # fmt: skip
    except DeadlinePassed as error:  # the task is already reported done, so carry on
        ran = Ran(1, str(error))
    if ran.code:
        logs.get().error("rollback timer not started", reason=ran.output)


def trial_script(pid: int, former: str) -> str:
    """Return a script that restores `former` unless a successor of `pid` stays active."""
    link = f"{BIN_DIR}/{BOB_UNIT}"
    return (
        f"good=0; for look in $(seq {LOOKS}); do sleep 1; "
        f"case $(systemctl show -p ActiveState -p MainPID {BOB_UNIT} | sort | tr '\\n' ' ') in "
        f"*'MainPID={pid} '*) good=0;; "
        "'ActiveState=active '*) good=$((good+1));; "
        "*) good=0;; esac; "
        f"[ $good -lt {IN_A_ROW} ] || exit 0; done; "
        f"ln -sfn {quote(former)} {link}.new && mv -fT {link}.new {link} && "
        f"systemctl reset-failed {BOB_UNIT}; systemctl restart {BOB_UNIT}"
    )


def run(work: Work) -> dict[str, Any]:
    """Activate the versions. Raises `Permanent` if one is missing or fails to start."""
    programs = work.args.get("programs", {})
    for name, place in programs.items():
        _check(work, name, place)
    links = {name: work.machine.path(BIN_DIR / name) for name in programs}
    if work.args.get("look"):
        _await_trial(work)
    changed = sorted(name for name, link in links.items() if _target(link) != programs[name])
    if work.args.get("look"):
        return _looked(work, changed)
    units, wanted = Units(work.machine, work.deadline), work.names("restart")
    if changed:
        for name in changed:
            _keep_former(links[name])
        units.mark(wanted)
        for name in changed:
            _lead(links[name], programs[name])
    others = [unit for unit in wanted if unit != BOB_UNIT and units.there(unit)]
    try:
        restarted = _bring_up(work, units, others)
    except Temporary as error:
        _put_back(work, links, wanted, error)
    if BOB_UNIT in wanted and BOB_UNIT in units.stale():
        work.afterwards.append(lambda: _end(work, units, links))
    else:
        _forget_former(links)
    return {"changed": changed, "restarted": restarted}


def _await_trial(work: Work) -> None:
    """Wait for the new agent's trial to finish.

    An agent in a crash loop can still complete a task before it is rolled back.
    """
    units = Units(work.machine, work.deadline)
    wait_for(
        lambda: not units.active(TRIAL_UNIT),
        what=f"the new {BOB_UNIT} stays up",
        deadline=work.deadline,
        interval=0.5,
    )


def _looked(work: Work, changed: Sequence[str]) -> dict[str, Any]:
    if changed:
        raise Permanent(
            f"{', '.join(changed)} rolled back to the previous version: the new one did not start",
            cure=f"See journalctl -u {changed[0]} on {work.node}.",
        )
    return {"changed": [], "restarted": []}


def _check(work: Work, name: str, place: object) -> None:
    inside = isinstance(place, str) and PurePosixPath(place).is_relative_to(STORE)
    if not PROGRAM.fullmatch(name) or not isinstance(place, str) or not inside or ".." in place:
        raise Permanent(f"{name}: {place!r} is not a binary in {STORE}", cure="This is a bug.")
    program = work.machine.path(place)
    if not program.is_file() or not os.access(program, os.X_OK):
        raise Permanent(
            f"{place} is missing or not executable", cure="Run bob upgrade again to copy it."
        )


def _bring_up(work: Work, units: Units, wanted: Sequence[str]) -> list[str]:
    unheard = work.names("unheard")
    restarted = []
    for unit in wanted:
        work.say(f"activate: {unit}")
        if units.bring_up(unit, wait=unit not in unheard):
            restarted.append(unit)
    return restarted


def _put_back(
    work: Work, links: Mapping[str, Path], wanted: Sequence[str], error: Temporary
) -> None:
    """Roll back to the previous versions, then raise.

    Uses a fresh deadline, since the task's may have passed.
    """
    former = {name: place for name, link in links.items() if (place := _target(_former(link)))}
    if not former:
        raise error
    units = Units(work.machine, Deadline(TASK_SECONDS, work.deadline.clock))
    units.mark(unit for unit in wanted if unit != BOB_UNIT)
    for name, place in former.items():
        _lead(links[name], place)
    units.unmark(BOB_UNIT)
    try:
        _bring_up(work, units, [u for u in wanted if u != BOB_UNIT and units.there(u)])
    except Temporary as second:
        raise Temporary(f"{error}; with the previous version: {second}", cure=error.cure) from error
    _forget_former(links)
    raise Permanent(f"{error}; rolled back to the previous version.", cure=error.cure) from error


def _former(link: Path) -> Path:
    """Return the backup link, which holds the previous version until the new one has started."""
    return link.with_name(f".{link.name}.former")


def _keep_former(link: Path) -> None:
    """Back up the link's target, unless an interrupted attempt has already done so."""
    if (place := _target(link)) and not _target(_former(link)):
        _lead(_former(link), place)


def _forget_former(links: Mapping[str, Path]) -> None:
    for link in links.values():
        _former(link).unlink(missing_ok=True)


def _lead(link: Path, place: str) -> None:
    """Point the symlink at `place` atomically."""
    new = link.with_name(f".{link.name}.new")
    new.unlink(missing_ok=True)
    new.symlink_to(place)
    new.replace(link)


def _target(link: Path) -> str:
    return str(link.readlink()) if link.is_symlink() else ""


def _end(work: Work, units: Units, links: Mapping[str, Path]) -> None:
    if former := _target(_former(links[BOB_UNIT])) if BOB_UNIT in links else "":
        begin_trial(work.machine, former)
    _forget_former(links)
    units.ends(BOB_UNIT)
    work.end("its binary was replaced")
