"""Simulate a power loss by temporarily stopping Bob and all services on this host.

args      {"lasts": 30, "addresses": ["10.0.0.200"]}: duration in seconds, and VIPs to release
result    {}; the outage starts after the result is written

A transient unit runs the outage. Because the robot cannot reach the host, that unit restarts
everything afterwards, even if it is stopped or killed. computeha keeps running, and treats its VMs
as in any loss of contact with the servers.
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
    """Schedule the outage. Raises `Permanent` for an invalid duration."""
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
    """Run the script in a separate unit, because it stops the agent's own."""
    ran = work.machine.run(
        "systemd-run", "--collect", "--no-block", f"--unit={UNIT}",
        f"--property=ExecStopPost=/bin/sh {SCRIPT} back", "/bin/sh", str(SCRIPT), "out",
        timeout=START_SECONDS,
    )  # fmt: skip
    if ran.code:
        logs.get().error("outage not started", reason=ran.output)
