"""Runs apt in a unit of its own, so that a restart of this daemon does not interrupt dpkg."""

from __future__ import annotations

import shutil
from collections.abc import Iterable

from bob.agent.work import Work
from bob.errors import Permanent
from bob.machine.apt import LOCK_SECONDS
from bob.waiting import wait_for

UNIT, FLAG, LOG = "bob-update", "/run/reboot-required", "/run/bob/update.log"
APT = "apt-get", "--quiet", "--yes", f"-oDPkg::Lock::Timeout={LOCK_SECONDS}"
KEEP_CONFIG = "--force-confdef", "--force-confold"
ENVIRONMENT = "DEBIAN_FRONTEND=noninteractive", "NEEDRESTART_SUSPEND=1", "LC_ALL=C"
SECONDS = 60.0


def call(work: Work, *argv: str, check: bool = True) -> str:
    """Run a command in the unit and return its output. Raises `Permanent` if it fails."""
    wait_for(
        lambda: work.machine.run("systemctl", "is-active", UNIT, timeout=SECONDS).code,
        what="the end of an earlier apt",
        deadline=work.deadline,
        interval=2.0,
    )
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


def install(work: Work, *words: str) -> None:
    """Finish any interrupted dpkg run, then run apt. Modified configuration files are kept."""
    call(work, "dpkg", *KEEP_CONFIG, "--configure", "--pending", check=False)
    call(work, *APT, *(f"-oDPkg::Options::={each}" for each in KEEP_CONFIG), *words)


def no_room(work: Work, names: Iterable[str]) -> str:
    """Return an error message if these packages include a kernel that does not fit in /boot.

    The estimate uses the largest installed kernel and counts the initramfs twice, as it is written
    twice.
    """
    if not any(each.startswith("linux-image-") for each in names):
        return ""

    def largest(pattern: str) -> int:
        files = map(work.machine.path, work.machine.matching(pattern))
        return max((each.stat().st_size for each in files if each.exists()), default=0)

    needed = largest("/boot/vmlinuz-*") + 2 * largest("/boot/initrd.img-*")
    if not needed or (free := shutil.disk_usage(work.machine.path("/boot")).free) >= needed:
        return ""
    return f"/boot has {free >> 20} MiB free, and a new kernel needs {needed >> 20} MiB"
