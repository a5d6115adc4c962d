"""The directories and units of Ceph's daemons on this host."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from bob.agent.units import Units
from bob.agent.work import Work

ROOT = "/var/lib/ceph"
USER = "ceph"
# Without these options Ceph prints hundreds of lines about its database.
QUIET = ("--log-to-stderr=false", "--err-to-stderr=false", "--log-to-file=false")


def remove(work: Work, units: Units, kind: str, name: str) -> None:
    """Stop and disable a daemon and delete its directory. Block devices are left untouched."""
    units.stop(f"ceph-{kind}@{name}", disable=True)
    shutil.rmtree(directory_of(work, kind, name), ignore_errors=True)


def keep_key(directory: Path, entity: str, key: str) -> None:
    """Write a daemon's keyring."""
    make_directory(directory)
    new = directory / ".keyring.new"
    descriptor = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(descriptor, "w") as file:
        file.write(f"[{entity}]\nkey = {key}\n")
        file.flush()
        os.fsync(descriptor)
    own(new)
    new.replace(directory / "keyring")


def directory_of(work: Work, kind: str, name: str) -> Path:
    """Return a daemon's data directory."""
    return work.machine.path(f"{ROOT}/{kind}/ceph-{name}")


def make_directory(directory: Path) -> None:
    """Create a directory owned by the `ceph` user."""
    directory.mkdir(mode=0o750, exist_ok=True)
    own(directory)


def own(*places: Path) -> None:
    """Change the owner of these files to the `ceph` user."""
    for place in places:
        shutil.chown(place, USER, USER)


def as_ceph(work: Work, *argv: str) -> str:
    """Run a command as the `ceph` user. The daemons could not open files created by root."""
    return work.check_output(
        "setpriv", f"--reuid={USER}", f"--regid={USER}", "--init-groups", *argv
    )
