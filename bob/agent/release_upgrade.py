"""Upgrades this host to the next Debian release. Its sources change only once it is drained."""

from __future__ import annotations

import shutil
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from bob.agent.apt_unit import APT, FLAG, call, install, no_room
from bob.agent.work import Work
from bob.errors import Permanent
from bob.machine.debian import Debian
from bob.provision.agents import BOB_DATA_DIR
from bob.updates import packages, release
from bob.updates.packages import Pending
from sidecars.runtime.files import write_durably

SOURCES = (
    "/etc/apt/sources.list",
    "/etc/apt/sources.list.d/*.list",
    "/etc/apt/sources.list.d/*.sources",
)
UNFINISHED = BOB_DATA_DIR / "release-upgrade"  # os-release changes long before apt is done
FREE_BYTES = 3 * 10**9


def run(work: Work, target: Debian) -> Pending | None:
    """Plan or run the upgrade. Return the plan, or None once the host has the target release."""
    unfinished = work.machine.path(UNFINISHED)
    reached = f'VERSION_ID="{target.version}"' in work.machine.path("/etc/os-release").read_text()
    if reached and not unfinished.exists():
        return None
    resumed = Pending(reboot=f"Debian {target.version}", broken=True, checked=time.time())
    pending = resumed if unfinished.exists() else _simulate(work, target)
    if not (work.args.get("upgrade") and work.args.get("drained")):
        return pending
    write_durably(unfinished, target.version)
    for file in _sources(work):
        if (text := release.with_release(file.read_text(), target)) != file.read_text():
            write_durably(file.resolve(), text, file.stat().st_mode & 0o777)
    work.machine.path(FLAG).touch()
    call(work, *APT, "--error-on=any", "update")
    install(work, *_upgrade(work, target))
    call(work, "sync")
    unfinished.unlink()
    return None


def _sources(work: Work) -> list[Path]:
    return [
        work.machine.path(each) for pattern in SOURCES for each in work.machine.matching(pattern)
    ]


def _upgrade(work: Work, target: Debian) -> tuple[str, ...]:
    """Return apt's arguments for the upgrade.

    Split-off packages are added only with Debian's docker.io, because Docker's own packages
    conflict with Debian's docker-cli. Recommends stay enabled, since Debian 13 installs
    systemd-cryptsetup that way.
    """
    status = call(work, "dpkg-query", "--status", "docker.io", check=False)
    return (
        "dist-upgrade",
        "--fix-broken",
        *(target.split_off if "Status: install" in status else ()),
    )


def _own_packages() -> frozenset[str]:
    """List Bob's packages. The catalogue is imported late, to keep an idle agent small."""
    from bob.host_packages import own_packages
    from bob.services.catalogue import own_catalogue

    return own_packages(own_catalogue())


def _simulate(work: Work, target: Debian) -> Pending:
    """Plan the upgrade with a copy of the sources. Raises `Permanent` if it would do harm."""
    with TemporaryDirectory(dir=work.machine.path("/var/cache")) as private:
        Path(private, "sources").mkdir(mode=0o700)  # they may hold a mirror's password
        Path(private, "lists/partial").mkdir(parents=True)
        for each in (Path(private), Path(private, "lists")):
            each.chmod(0o755)  # or apt would download as root
        for number, file in enumerate(_sources(work)):
            copy = Path(private, "sources", f"{number:03}{file.suffix}")
            copy.write_text(release.with_release(file.read_text(), target))
        options = (
            "-oDir::Etc::sourcelist=/dev/null",
            f"-oDir::Etc::sourceparts={private}/sources",
            f"-oDir::State::lists={private}/lists",
            f"-oDir::Cache={private}",
        )
        call(work, *APT, *options, "--error-on=any", "update")
        simulation = call(work, *APT, *options, "--simulate", *_upgrade(work, target))
    new = packages.upgrades(simulation)
    if not new.get("base-files", "").startswith(target.version):
        raise Permanent(
            f"its apt sources do not lead to Debian {target.version}",
            cure="Name the current codename in them, and remove pins and holds.",
        )
    if lost := release.essential_removals(simulation, _own_packages()):
        raise Permanent(
            f"Debian {target.version} would remove {', '.join(lost)}",
            cure="Look for held and third-party packages on that host.",
        )
    free = min(shutil.disk_usage(work.machine.path(each)).free for each in ("/usr", "/var"))
    low = f"/usr and /var need {FREE_BYTES // 10**9} GB free" if free < FREE_BYTES else ""
    return Pending(
        packages=new,
        reboot=f"Debian {target.version}",
        checked=time.time(),
        no_room=low or no_room(work, new),
    )
