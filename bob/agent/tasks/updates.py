"""Look for package updates on this host, or install them. No package is removed.

args      {"refresh": bool, "upgrade": bool, "drained": bool}
result    a `Pending`, of afterwards

apt runs in a unit of its own, so that a restart of this daemon does not interrupt dpkg.
"""

from __future__ import annotations

import os
import time
from typing import Any

from bob.agent.work import Work
from bob.errors import Permanent
from bob.machine.apt import LOCK_SECONDS
from bob.updates import packages
from bob.updates.packages import Pending
from bob.waiting import wait_for

NAME = "updates"
UNIT, FLAG, LOG = "bob-update", "/run/reboot-required", "/run/bob/update.log"
APT = "apt-get", "--quiet", "--yes", f"-oDPkg::Lock::Timeout={LOCK_SECONDS}"
KEEP_CONFIG = "--force-confdef", "--force-confold"
UPGRADE = "upgrade", "--with-new-pkgs", "--fix-broken", "--no-remove"
ENVIRONMENT = "DEBIAN_FRONTEND=noninteractive", "NEEDRESTART_SUSPEND=1", "LC_ALL=C"
SECONDS = 60.0


def run(work: Work) -> dict[str, Any]:
    """Disruptive packages are upgraded only on a drained host."""
    if work.args.get("refresh"):
        _run(work, *APT, "--error-on=any", "update")
    found = _look(work)
    if work.args.get("upgrade") and (work.args.get("drained") or not found.disruption):
        if found.disruption:
            work.machine.path(FLAG).touch()
        _run(work, "dpkg", *KEEP_CONFIG, "--configure", "--pending", check=False)
        _run(work, *APT, *(f"-oDPkg::Options::={each}" for each in KEEP_CONFIG), *UPGRADE)
        found = _look(work)
    return found.model_dump()


def _look(work: Work) -> Pending:
    simulation = _run(work, *APT, "--simulate", *UPGRADE)
    if packages.changes_release(simulation):
        raise Permanent("its apt sources lead to another Debian release: name its codename there")
    kernels = (each.partition("-")[2] for each in work.machine.matching("/boot/vmlinuz-*"))
    kernel = packages.newer_kernel(os.uname().release, kernels)
    asked = "a package asks for it" if work.machine.path(FLAG).exists() else ""
    return Pending(
        packages=packages.upgrades(simulation),
        reboot=f"kernel {kernel}" if kernel else asked,
        broken="\nConf " in simulation and not packages.upgrades(simulation),
        checked=time.time(),
    )


def _run(work: Work, *argv: str, check: bool = True) -> str:
    wait_for(
        lambda: work.machine.run("systemctl", "is-active", UNIT, timeout=SECONDS).code,
        what="the end of an earlier apt", deadline=work.deadline, interval=2.0,
    )  # fmt: skip
    ended = work.machine.run(
        "systemd-run", "--quiet", "--collect", "--wait", f"--unit={UNIT}",
        f"--property=StandardOutput=truncate:{LOG}", *(f"--setenv={each}" for each in ENVIRONMENT),
        *argv, timeout=work.deadline.left(),
    )  # fmt: skip
    output = work.machine.path(LOG).read_text(errors="replace")
    if check and ended.code:
        lines = [each for each in output.splitlines() if each.startswith(("E: ", "dpkg: error"))]
        reason = " ".join(lines[:3]) or ended.output
        raise Permanent(f"apt failed: {reason}", cure=f"(see {LOG} there)")
    return output
