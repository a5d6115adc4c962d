"""Lists and downloads the files of an open backup, over SSH to the server that has it."""

from __future__ import annotations

import json
import tempfile
from pathlib import Path, PurePosixPath
from typing import Any

from bob.backups import browsing
from bob.backups.catalog import Backup
from bob.backups.processes import Command, Progress, Runner
from bob.clients import openssh
from bob.clients.ssh import logins
from bob.errors import BobError, Permanent, UsageError
from bob.machine.programs import attempt
from bob.provision.agents import BIN_DIR, BOB_UNIT
from bob.state.operator_context import Context

RECEIVE = """read -r kind
if [ "$kind" = f ]; then exec cat >"$1"; fi
mkdir "$1" && exec tar --extract --ignore-zeros --no-same-owner --no-same-permissions -C "$1"
"""


def split(wanted: str) -> tuple[str, str]:
    """Split "/dev/sdb1:/data" or "/etc" into device and path. Raises `UsageError`."""
    device, _, path = wanted.partition(":") if wanted.startswith("/dev/") else ("", "", wanted)
    if not path.startswith("/") or PurePosixPath(path).name == "..":
        raise UsageError(f"{wanted!r} is not an absolute path", cure="Like: /etc/hosts")
    return device, str(PurePosixPath(path))


def destination(wanted: str, directory: Path) -> Path:
    """Return the local path for a download. Raises `UsageError` rather than overwrite."""
    place = directory / (PurePosixPath(split(wanted)[1]).name or "root")
    if not directory.is_dir():
        raise UsageError(f"{directory} is not a directory", cure="Create it first.")
    if place.exists() or place.is_symlink():
        raise UsageError(f"{place} already exists", cure="Choose another directory with --to.")
    return place


def server(context: Context) -> tuple[str, list[str]]:
    """Return the name and SSH command line of the first reachable server."""
    for login in logins(context.inventory(), context.folder):
        ssh = openssh.ssh(login, "-T", "-oBatchMode=yes")
        is_server = login.name in (each.name for each in context.servers)
        if is_server and attempt(*ssh, "true", seconds=60.0).code == 0:
            return login.name, ssh
    raise Permanent("no server accepts SSH without a prompt", cure="Load your key with ssh-add.")


def ask(ssh: list[str], verb: str, backup: Backup, wanted: str = "/") -> dict[str, Any] | None:
    """Send a request other than a download; return None if the backup is not open."""
    output = Runner().run(
        _command(ssh, verb, (backup.subject, backup.id), wanted), 2 * browsing.SECONDS
    )
    found: dict[str, Any] | None = json.loads(output)
    return found


def download(ssh: list[str], backup: Backup, wanted: str, place: Path, progress: Progress) -> None:
    """Download a file or directory to `place` atomically."""
    _receive(_command(ssh, "get", (backup.subject, backup.id), wanted), place, progress)


def extract(ssh: list[str], operation: str, wanted: str, place: Path, progress: Progress) -> None:
    """Download from the backup that an operation has opened, and close it."""
    try:
        _receive(_command(ssh, "get", (operation, operation), wanted), place, progress)
    finally:
        Runner().run(_command(ssh, "close", (operation, operation), wanted), browsing.SECONDS)


def _receive(source: Command, place: Path, progress: Progress) -> None:
    with tempfile.TemporaryDirectory(dir=place.parent, prefix=".bob-") as partial:
        copy = Path(partial, "copy").absolute()
        receive = Command(("sh", "-c", f"umask 077; {RECEIVE}", "sh", str(copy)))
        Runner().pipe(source, receive, progress)
        copy.rename(place)


def _command(ssh: list[str], verb: str, names: tuple[str, str], wanted: str) -> Command:
    def explain(errors: str) -> BobError:
        cure = "For a file system outside the guest's fstab, write /dev/sdb1:/PATH."
        return Permanent(f"cannot read {wanted}: {errors.strip().splitlines()[-1]}", cure=cure)

    program = str(BIN_DIR / BOB_UNIT), "--part", browsing.__name__
    argv = *program, verb, *names, *split(wanted)
    return Command(
        (*ssh, openssh.python_as_root("import os; os.execv(ARGS[0], ARGS)", argv)), explain
    )
