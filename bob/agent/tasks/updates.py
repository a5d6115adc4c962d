"""Check for package updates on this host, or install them. Only old kernels are removed.

args      {"refresh": bool, "tidy": bool, "upgrade": bool, "drained": bool, "harmless": bool}
          {"debian": "13"} upgrades the release instead
result    a `Pending` that describes the state afterwards
"""

from __future__ import annotations

import os
import time
from typing import Any

from bob.agent import release_upgrade
from bob.agent.apt_unit import APT, FLAG, call, install, no_room
from bob.agent.work import Work
from bob.errors import Permanent
from bob.machine import debian
from bob.updates import packages
from bob.updates.packages import Pending

NAME = "updates"
UPGRADE = "upgrade", "--with-new-pkgs", "--fix-broken", "--no-remove"
UPGRADE_SOME = "install", "--only-upgrade", "--no-remove"


def run(work: Work) -> dict[str, Any]:
    """Check for or install updates, and return what is still pending.

    Disruptive packages are upgraded only on a drained host; `harmless` upgrades the others.
    """
    target = work.args.get("debian")
    if target and (pending := release_upgrade.run(work, debian.named(target))):
        return pending.model_dump()
    if work.args.get("refresh"):
        call(work, *APT, "--error-on=any", "update")
    if work.args.get("tidy"):
        _remove_old_kernels(work)
    found = _look(work)
    if work.args.get("upgrade") and (work.args.get("drained") or not found.disruption):
        if found.disruption:
            work.machine.path(FLAG).touch()
        install(work, *UPGRADE)
        found = _look(work)
    elif work.args.get("harmless") and (names := _harmless(work, found)):
        install(work, *UPGRADE_SOME, *names)
        found = _look(work)
    return found.model_dump()


def _harmless(work: Work, found: Pending) -> list[str]:
    """Return the pending packages whose upgrade pulls in no disruptive package."""

    def is_harmless(*names: str) -> bool:
        simulation = call(work, *APT, "--simulate", *UPGRADE_SOME, *names, check=False)
        pulled = list(packages.upgrades(simulation))
        return bool(pulled) and packages.harmless(pulled) == pulled

    if not (names := packages.harmless(found.packages)) or is_harmless(*names):
        return names
    names = list(filter(is_harmless, names))
    return names if names and is_harmless(*names) else []


def _kernels(work: Work) -> list[str]:
    return [each.partition("-")[2] for each in work.machine.matching("/boot/vmlinuz-*")]


def _remove_old_kernels(work: Work) -> None:
    """Purge old kernels, except held or manually installed ones.

    dpkg refuses to purge a kernel that another package depends on.
    """
    if old := packages.old_kernels(os.uname().release, _kernels(work)):
        names = {f"linux-image-{each}{tail}" for each in old for tail in ("", "-unsigned")}
        names -= {*call(work, "apt-mark", "showhold").split()}  # dpkg --purge ignores a hold
        for name in sorted(names.intersection(call(work, "apt-mark", "showauto").split())):
            call(work, "dpkg", "--purge", name, check=False)


def _look(work: Work) -> Pending:
    simulation = call(work, *APT, "--simulate", *UPGRADE)
    if packages.changes_release(simulation):
        raise Permanent(
            "its apt sources lead to another Debian release: name its codename there",
            cure="To upgrade the release: bob update --debian VERSION",
        )
    kernel = packages.newer_kernel(os.uname().release, _kernels(work))
    asked = "a package asks for it" if work.machine.path(FLAG).exists() else ""
    return Pending(
        packages=packages.upgrades(simulation),
        reboot=f"kernel {kernel}" if kernel else asked,
        broken="\nConf " in simulation and not packages.upgrades(simulation),
        checked=time.time(),
        no_room=no_room(work, packages.upgrades(simulation)),
    )
