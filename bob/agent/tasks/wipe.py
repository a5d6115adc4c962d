"""Remove Bob from this host. This is a node's last task.

args      {"users": ["root"]}: users whose authorized_keys contain the robot's key
          {"end_vms": false}: whether running VMs may be killed
result    {}; a transient unit does the rest after the result is written

That unit runs the script from `bob.provision.wiping`: the Consul agents leave their pools;
bob-agent, Consul and Nomad stop; tasks are killed; and everything is deleted. The unit cannot
report back, so the robot waits for the node to leave gossip.
"""

from __future__ import annotations

import pwd
from pathlib import Path, PurePosixPath
from typing import Any

from bob import logs
from bob.agent import files
from bob.agent.tasks import vms
from bob.agent.work import Work
from bob.errors import Permanent
from bob.provision.host_report import CLAIM_FILE, WIPE_UNIT
from bob.provision.rendering import NodeFile
from bob.provision.wiping import wipe_script

NAME = "wipe"
SCRIPT = PurePosixPath("/run/bob-wipe.sh")
START_SECONDS = 15.0


def run(work: Work) -> dict[str, Any]:
    """Schedule the wipe. Raises `Permanent` if the host is in no cluster or has VMs to keep."""
    claim = work.machine.path(CLAIM_FILE)
    if not claim.exists():
        raise Permanent(
            f"{CLAIM_FILE} is missing, so it is unknown which cluster this host belongs to",
            cure="Wipe it by hand.",
        )
    if not work.args.get("end_vms"):
        vms.run(work)
    for user in work.names("users") or ("root",):
        _forget_key(work, user)
    script = wipe_script(claim.read_text().strip(), leave=True) + f"rm -f {SCRIPT}\n"
    files.replace(work.machine, NodeFile(str(SCRIPT), script.encode(), 0o700))
    work.afterwards.append(lambda: _start(work))
    return {}


def _forget_key(work: Work, user: str) -> None:
    """Remove the robot's key from a user's authorized_keys."""
    place = Path(pwd.getpwnam(user).pw_dir) / ".ssh" / "authorized_keys"
    keys = work.machine.path(place)
    if not keys.is_file():
        return
    lines = keys.read_text().splitlines(keepends=True)
    kept = [line for line in lines if not line.rstrip().endswith(f" bob-{work.cluster}")]
    if kept != lines:
        found = keys.stat()
        files.replace(
            work.machine,
            NodeFile(
                str(place),
                "".join(kept).encode(),
                found.st_mode & 0o7777,
                keys.owner(),
                keys.group(),
            ),
        )


def _start(work: Work) -> None:
    """Run the script in a separate unit, because it kills every process in the agent's own."""
    ran = work.machine.run(
        "systemd-run", "--collect", "--no-block", f"--unit={WIPE_UNIT}", "/bin/sh", str(SCRIPT),
        timeout=START_SECONDS,
    )  # fmt: skip
    if ran.code:
        logs.get().error("not wiped", reason=ran.output)
