"""The program that creates, verifies and restores backups, one command per run.

Usage:
    program.py send {"to": "ADDRESS:PORT", "label": {...}}     back up the local server
    program.py send {"to": "ADDRESS:PORT", "backup": "ID"}     send a stored backup
    program.py hand {"at": "ADDRESS:PORT", "backup": "ID"}     serve one for download
    program.py keep {"at": "ADDRESS:PORT", "backup": "ID", "others": ["ID", …]}
    program.py unfold {"backup": "ID"}                         restore one into RESTORED
    program.py clear {}                                        empty RESTORED
    program.py swap {"name": "WORD", "epoch": 7}               replace the data with RESTORED
    program.py back {"name": "WORD"}                           roll back a swap

Connections use mutual TLS with a certificate issued for this one transfer. The result goes to
stdout as JSON, and progress to stderr.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import IO, Any

from galera_bootstrap.backup import archive, mariadb
from galera_bootstrap.backup.connections import Progress, accept, await_receipt, connect, trust
from galera_bootstrap.backup.errors import Failed
from sidecars.runtime import log
from sidecars.runtime.files import PART, sync_directory
from sidecars.runtime.log import LOG
from sidecars.runtime.settings import secrets_directory

BACKUPS = Path("/backups")
HOST = Path("/host")  # the mount where `swap` finds the host's directories
UNTRIED = ".untried"


def send(work: dict[str, Any], tls: Path) -> dict[str, Any]:
    """Send another node a stored backup, or a new backup of the local server."""
    with connect(work["to"], trust(tls, server=False)) as connection:
        with connection.makefile("wb") as sink:
            if "backup" in work:
                _pass_on(_kept(work["backup"]), sink)
            else:
                mariadb.back_up(work["label"], Progress(sink))
        await_receipt(connection)
    return {}


def hand(work: dict[str, Any], tls: Path) -> dict[str, Any]:
    """Serve a stored backup to one client for download."""
    file = _kept(work["backup"])
    with accept(work["at"], trust(tls, server=True)) as connection:
        with connection.makefile("wb") as sink:
            _pass_on(file, sink)
        await_receipt(connection)
    return {}


def keep(work: dict[str, Any], tls: Path) -> dict[str, Any]:
    """Receive a backup, and store it only after verifying that a server starts on it."""
    BACKUPS.mkdir(parents=True, exist_ok=True)
    BACKUPS.chmod(0o700)
    for left in (*BACKUPS.glob(f"*{PART}"), *BACKUPS.glob(f"*{UNTRIED}")):
        left.unlink()
    file = BACKUPS / f"{work['backup']}{archive.ENDING}"
    untried = file.with_suffix(UNTRIED)
    LOG.info("waiting for the other node")
    with accept(work["at"], trust(tls, server=True)) as connection:
        LOG.info("receiving the backup")
        with connection.makefile("rb") as source:
            label = archive.receive(source, untried, lambda: mariadb.require_space(BACKUPS))
        connection.sendall(b"\n")  # acknowledge, so that the sender can exit
    try:
        found = mariadb.restore(untried)
    finally:
        mariadb.empty(mariadb.RESTORED)
    untried.replace(file)
    sync_directory(BACKUPS)
    prune(BACKUPS, work["backup"], work["others"])
    return {**found, "label": label, "bytes": file.stat().st_size}


def prune(directory: Path, new: str, others: list[str]) -> None:
    """Delete the backups that are older than all that are kept. Their names sort by time.

    A file that the record does not list may be newer than the record, after `bob restore`.
    """
    if not others:
        return
    oldest = min(new, *others)
    for file in directory.glob(f"*{archive.ENDING}"):
        if file.name.removesuffix(archive.ENDING) < oldest:
            file.unlink()


def unfold(work: dict[str, Any], tls: Path) -> dict[str, Any]:
    """Restore a stored backup into `RESTORED`, as the start of a new Galera cluster."""
    return mariadb.restore(_kept(work["backup"]))


def clear(work: dict[str, Any], tls: Path) -> dict[str, Any]:
    """Empty `RESTORED` to free disk space."""
    mariadb.empty(mariadb.RESTORED)
    return {}


def swap(work: dict[str, Any], tls: Path) -> dict[str, Any]:
    """Set the current data aside under a name and, given an epoch, swap in the restored data.

    Idempotent: each half is a single rename.
    """
    data, restored = HOST / "mariadb", HOST / "mariadb-restored"
    aside = HOST / "mariadb-aside" / work["name"]
    if data.exists() and not aside.exists():
        aside.parent.mkdir(mode=0o700, exist_ok=True)
        data.rename(aside)
        sync_directory(aside.parent)
    if "epoch" in work and (restored / "mysql").is_dir():
        (restored / "bob-epoch").write_text(f"{work['epoch']}\n")
        shutil.chown(restored / "bob-epoch", mariadb.OWNER, mariadb.OWNER)
        os.sync()
        if data.exists():  # empty: mounting a missing directory creates it
            data.rmdir()
        restored.rename(data)
    sync_directory(HOST)
    return {}


def back(work: dict[str, Any], tls: Path) -> dict[str, Any]:
    """Roll back a complete or partial `swap`. Idempotent."""
    data, restored = HOST / "mariadb", HOST / "mariadb-restored"
    aside = HOST / "mariadb-aside" / work["name"]
    if aside.exists():
        if data.exists():
            shutil.rmtree(restored, ignore_errors=True)  # empty: its content was swapped in
            data.rename(restored)
        aside.rename(data)
        sync_directory(HOST)
    return {}


def _kept(backup: str) -> Path:
    """Return a stored backup's path. Raises `Failed` if this node does not have it."""
    file = BACKUPS / f"{backup}{archive.ENDING}"
    if not file.exists():
        raise Failed(f"the backup {backup} is no longer on this node")
    return file


def _pass_on(file: Path, sink: IO[bytes]) -> None:
    with file.open("rb") as source:
        archive.send(archive.pieces(source, lambda _: None), Progress(sink))


WORK: dict[str, Callable[[dict[str, Any], Path], dict[str, Any]]] = {
    "send": send,
    "hand": hand,
    "keep": keep,
    "unfold": unfold,
    "clear": clear,
    "swap": swap,
    "back": back,
}


def main() -> None:
    """Run the command given on the command line."""
    log.start()
    try:
        done = WORK[sys.argv[1]](json.loads(sys.argv[2]), secrets_directory())
    except (Failed, archive.Broken, OSError, subprocess.SubprocessError) as error:
        sys.exit(str(error))
    sys.stdout.write(f"{json.dumps(done)}\n")


if __name__ == "__main__":
    main()
