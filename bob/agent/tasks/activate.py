"""Make the links to programs lead to other versions, and have their units run them.

    args      {"programs": {"nomad": "/opt/bob/store/nomad-<sum>/nomad", …}, "restart": [units]};
              with {"look": true} nothing is changed: it fails unless they are in use already;
              {"unheard": […]} as for `configure`
    result    {"changed": [programs], "restarted": [units]}

The versions are in the store already. Nothing is touched unless all of them are. Units of `restart`
are restarted one after another in this order, provided that a link was changed since they started;
each is ready before the next is touched. When one does not come up, the former versions are put
back and run again, so that the node stays of use: without its Consul nobody could reach it.

bob-agent among them ends when the result is written. The new one then has to prove itself, and a
transient unit of systemd looks on: the new process has to be active, which it is when it has taken
up its work, for some seconds on end. Else the link leads to the former version again.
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
LOOKS = 60  # one each second; a busy host takes 20 s to start Python with our libraries
IN_A_ROW = 5
START_SECONDS = 15.0


def begin_trial(machine: Machine, former: str) -> None:
    """Look after the successor of this process; `former` is the program that we run."""
    try:
        ran = machine.run(
            "systemd-run", "--collect", "--no-block", f"--unit={TRIAL_UNIT}",
            "/bin/sh", "-c", trial_script(os.getpid(), former),
            timeout=START_SECONDS,
        )  # fmt: skip
    except DeadlinePassed as error:  # the task was called done already: nothing may stop the rest
        ran = Ran(1, str(error))
    if ran.code:
        logs.get().error("rollback timer not started", reason=ran.output)


def trial_script(pid: int, former: str) -> str:
    """Shell script that ends when another process than `pid` is active, or puts `former` back."""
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
    """See above. Raises `Permanent` without a version, or when a unit does not come up with it."""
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
    """An agent that keeps crashing can still finish a task before it is rolled back."""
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
    """Have the former versions run again; always raises. The time of the task may be over."""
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
    """Where a program led to, until its successor has proved itself."""
    return link.with_name(f".{link.name}.former")


def _keep_former(link: Path) -> None:
    """One that is kept already counts: it is from an attempt that was interrupted."""
    if (place := _target(link)) and not _target(_former(link)):
        _lead(_former(link), place)


def _forget_former(links: Mapping[str, Path]) -> None:
    for link in links.values():
        _former(link).unlink(missing_ok=True)


def _lead(link: Path, place: str) -> None:
    """Replace the link whole: at no moment is there none."""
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
