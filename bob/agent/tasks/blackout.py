"""Play a host that has lost its power, for a while: nothing of Bob's and no service runs here.

    args      {"lasts": 30, "addresses": ["10.0.0.200"]}: how many seconds, and which shared
              addresses this host must not keep meanwhile
    result    {}: it begins when the result is written

A unit of its own does it, and starts everything again at the end, also when the unit is stopped or
killed: no robot could reach this host to do so. computeha goes on. It finds that no server answers,
and does with its virtual machines what it does then.
"""

from __future__ import annotations

from ipaddress import ip_address
from pathlib import PurePosixPath
from typing import Any

from bob import logs
from bob.agent import files
from bob.agent.work import Work
from bob.errors import Permanent
from bob.provision.agents import BOB_UNIT, HEALTH_UNIT, NOMAD_UNIT, UNIT_DIR
from bob.provision.rendering import NodeFile, render

NAME = "blackout"
SCRIPT = PurePosixPath("/run/bob-blackout.sh")
UNIT = "bob-blackout"
LONGEST_SECONDS = 3600.0
START_SECONDS = 15.0


def run(work: Work) -> dict[str, Any]:
    """See above. Raises `Permanent` for a time that makes no sense."""
    seconds = float(work.args.get("lasts", 0.0))
    if not 0.0 < seconds <= LONGEST_SECONDS:
        raise Permanent(f"invalid outage duration: {seconds} s", cure="This is a bug.")
    script = render(
        "blackout.sh.j2",
        unit_dir=UNIT_DIR,
        bob_unit=BOB_UNIT,
        health_unit=HEALTH_UNIT,
        nomad_unit=NOMAD_UNIT,
        end_tasks=render("end-tasks.sh.j2"),
        addresses=" ".join(str(ip_address(one)) for one in work.names("addresses")),
        seconds=f"{seconds:.0f}",
    )
    files.replace(work.machine, NodeFile(str(SCRIPT), script.encode(), 0o700))
    work.afterwards.append(lambda: _start(work))
    return {}


def _start(work: Work) -> None:
    """In a unit of its own: it ends ours."""
    ran = work.machine.run(
        "systemd-run", "--collect", "--no-block", f"--unit={UNIT}",
        f"--property=ExecStopPost=/bin/sh {SCRIPT} back", "/bin/sh", str(SCRIPT), "out",
        timeout=START_SECONDS,
    )  # fmt: skip
    if ran.code:
        logs.get().error("outage not started", reason=ran.output)
