"""Look for package updates on this host, or install them. Only old kernels are removed.

args      {"refresh": bool, "tidy": bool, "upgrade": bool, "drained": bool, "harmless": bool}
result    a `Pending`, of afterwards

apt runs in a unit of its own, so that a restart of this daemon does not interrupt dpkg.
"""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Iterable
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
UPGRADE_SOME = "install", "--only-upgrade", "--no-remove"
ENVIRONMENT = "DEBIAN_FRONTEND=noninteractive", "NEEDRESTART_SUSPEND=1", "LC_ALL=C"
SECONDS = 60.0


def run(work: Work) -> dict[str, Any]:
    """Disruptive packages are upgraded only on a drained host; `harmless` upgrades the others."""
    if work.args.get("refresh"):
        _run(work, *APT, "--error-on=any", "update")
    if work.args.get("tidy"):
        _remove_old_kernels(work)
    found = _look(work)
    if work.args.get("upgrade") and (work.args.get("drained") or not found.disruption):
        if found.disruption:
            work.machine.path(FLAG).touch()
        _install(work, *UPGRADE)
        found = _look(work)
    elif work.args.get("harmless") and (names := _harmless(work, found)):
        _install(work, *UPGRADE_SOME, *names)
        found = _look(work)
    return found.model_dump()


def _install(work: Work, *words: str) -> None:
    _run(work, "dpkg", *KEEP_CONFIG, "--configure", "--pending", check=False)
    _run(work, *APT, *(f"-oDPkg::Options::={each}" for each in KEEP_CONFIG), *words)


def _harmless(work: Work, found: Pending) -> list[str]:
    """The pending packages whose upgrade pulls in no disruptive one."""

    def is_harmless(*names: str) -> bool:
        simulation = _run(work, *APT, "--simulate", *UPGRADE_SOME, *names, check=False)
        pulled = list(packages.upgrades(simulation))
        return bool(pulled) and packages.harmless(pulled) == pulled

    if not (names := packages.harmless(found.packages)) or is_harmless(*names):
        return names
    names = list(filter(is_harmless, names))
    return names if names and is_harmless(*names) else []


def _kernels(work: Work) -> list[str]:
    return [each.partition("-")[2] for each in work.machine.matching("/boot/vmlinuz-*")]


def _remove_old_kernels(work: Work) -> None:
    """One that is held or was installed by hand stays, and dpkg refuses one that is needed."""
    if old := packages.old_kernels(os.uname().release, _kernels(work)):
        names = {f"linux-image-{each}{tail}" for each in old for tail in ("", "-unsigned")}
        names -= {*_run(work, "apt-mark", "showhold").split()}  # dpkg --purge ignores a hold
        for name in sorted(names.intersection(_run(work, "apt-mark", "showauto").split())):
            _run(work, "dpkg", "--purge", name, check=False)


def _no_room(work: Work, names: Iterable[str]) -> str:
    """A new kernel needs as much as the largest one, and its initramfs is written twice."""
    if not any(each.startswith("linux-image-") for each in names):
        return ""

    def largest(pattern: str) -> int:
        files = map(work.machine.path, work.machine.matching(pattern))
        return max((each.stat().st_size for each in files if each.exists()), default=0)

    needed = largest("/boot/vmlinuz-*") + 2 * largest("/boot/initrd.img-*")
    if not needed or (free := shutil.disk_usage(work.machine.path("/boot")).free) >= needed:
        return ""
    return f"/boot has {free >> 20} MB free, and a new kernel needs {needed >> 20} MB"


def _look(work: Work) -> Pending:
    simulation = _run(work, *APT, "--simulate", *UPGRADE)
    if packages.changes_release(simulation):
        raise Permanent("its apt sources lead to another Debian release: name its codename there")
    kernel = packages.newer_kernel(os.uname().release, _kernels(work))
    asked = "a package asks for it" if work.machine.path(FLAG).exists() else ""
    return Pending(
        packages=packages.upgrades(simulation),
        reboot=f"kernel {kernel}" if kernel else asked,
        broken="\nConf " in simulation and not packages.upgrades(simulation),
        checked=time.time(),
        no_room=_no_room(work, packages.upgrades(simulation)),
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
