"""Serve the files in a restored backup of the VM `subject`. `action` is one of:

prepare  close the VM's other backup, and check that this server can open one more
open     serve the backup with the id `backup` from the restored `disks`, and delete them afterwards
"""

from __future__ import annotations

import shlex
from typing import Any

from bob.agent.work import Work
from bob.backups import browsing
from bob.errors import Permanent
from bob.provision.agents import BIN_DIR, BOB_UNIT

NAME = "backup-files"
UNIT, MOST = "bob-files-", 4


def run(work: Work) -> dict[str, Any]:
    """Run the action."""
    subject = work.args["subject"]
    if work.args["action"] == "prepare":
        work.machine.run("systemctl", "stop", UNIT + subject, timeout=work.deadline.left())
        if len(work.check_output("systemctl", "-q", "list-units", f"{UNIT}*").splitlines()) >= MOST:
            raise Permanent(f"{MOST} backups are open; each closes 15 minutes after its last use")
    elif work.machine.run("systemctl", "is-active", UNIT + subject, timeout=60.0).code:
        _open(work, subject)
    return {}


def _open(work: Work, subject: str) -> None:
    disks, operation = work.names("disks"), work.args["operation"]
    removals = [("rm", "-f", d) if d.startswith("/") else ("rbd", "rm", d) for d in disks]
    removals += [("rm", "-f", str(browsing.socket_of(each))) for each in (subject, operation)]
    after = (f"--property=ExecStopPost=-/usr/bin/{shlex.join(each)}" for each in removals)
    started = work.machine.run(
        "systemd-run", "--quiet", "--collect", f"--unit={UNIT}{subject}", "--service-type=notify",
        "--nice=10", "--property=RuntimeMaxSec=20h", "--property=TimeoutStopSec=1h", *after,
        f"--property=TimeoutStartSec={work.deadline.left():.0f}", str(BIN_DIR / BOB_UNIT), "--part",
        "bob.backups.file_server", subject, work.args["backup"], operation, *disks,
        timeout=work.deadline.left(),
    )  # fmt: skip
    if started.code:
        raise Permanent(f"libguestfs cannot read the disks: see journalctl -u {UNIT}{subject}")
