"""Transfer of backups between the cluster and the workstation."""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from ssl import SSLContext, SSLSocket
from typing import Any

from bob.clients import routes
from bob.clients.nomad import Nomad
from bob.database.backups import time_of
from bob.database.state import SERVICE
from bob.database.work import (
    BACKUPS,
    BEGIN_SECONDS,
    PORT,
    RESTORED,
    SECONDS,
    TRY_MEMORY,
    Part,
    Work,
)
from bob.errors import Temporary, UsageError
from bob.operations.record import new_id
from bob.paths import write_private
from bob.services.batch import LOOK_SECONDS
from bob.state.backups import Backup
from bob.waiting import Deadline
from galera_bootstrap.backup import archive, connections
from galera_bootstrap.backup.errors import Failed

Say = Callable[[str], None]


def file_of(folder: Path, backup: Backup) -> Path:
    """Return the path of a backup on the workstation."""
    return folder / f"{SERVICE}-{backup.id}{archive.ENDING}"


def fetch(nomad: Nomad, image: str, backup: Backup, address: str, file: Path, say: Say) -> int:
    """Download a backup to `file` atomically, and return its size in bytes."""
    at = f"{address}:{PORT}"
    part = Part(backup.node, "hand", {"at": at, "backup": backup.id}, BACKUPS)
    with _at_work(nomad, image, part, at, say) as connection:
        with connection.makefile("rb") as source:
            try:
                archive.receive(source, file)
            except archive.Broken as error:
                raise Temporary(f"the download of the backup failed: {error}") from error
        connection.sendall(b"\n")
    return file.stat().st_size


def look_at(file: Path) -> dict[str, Any]:
    """Verify a backup file and return its label. Raises `UsageError` if it is invalid."""
    label: dict[str, Any] = {}
    try:
        with file.open("rb") as source:
            for _ in archive.pieces(source, label.update):
                pass
        if label["service"] != SERVICE:
            raise archive.Broken(f"it is a backup of {label['service']}")
        time_of(label["backup"])
    except (archive.Broken, KeyError, TypeError, ValueError) as error:
        raise UsageError(
            f"{file} cannot be used: {error}",
            cure="Use another copy, or a backup that the cluster keeps: bob db backups",
        ) from error
    return label


def bring(
    nomad: Nomad, image: str, file: Path, node: str, address: str, others: list[str], say: Say
) -> None:
    """Upload `file` to a node, which verifies it by a test restore and stores it with `others`."""
    at, name = f"{address}:{PORT}", look_at(file)["backup"]
    what = {"at": at, "backup": name, "others": others}
    part = Part(node, "keep", what, {**BACKUPS, **RESTORED}, TRY_MEMORY)
    with _at_work(nomad, image, part, at, say) as connection:
        with connection.makefile("wb") as sink, file.open("rb") as source:
            archive.send(archive.pieces(source, lambda _: None), sink)
        if not connection.recv(1):
            raise Temporary(f"{node} did not accept the backup")


@contextmanager
def _at_work(nomad: Nomad, image: str, part: Part, at: str, say: Say) -> Iterator[SSLSocket]:
    """Run `part` as its own job and yield a connection to it; on exit, wait for it to finish."""
    work = Work(nomad, f"database-{part.does}-{new_id().lower()}", image)
    deadline = Deadline(SECONDS)
    try:
        work.begin((part,))
        with tempfile.TemporaryDirectory() as folder:
            for name, text in work.certificate().items():
                write_private(Path(folder, f"{name}.pem"), text.encode())
            trust = connections.trust(Path(folder), server=False)
        say(f"waiting for {part.node}")
        with _connect(work, at, trust, part.node) as connection:
            yield connection
        work.follow((part,), deadline, say)
    except OSError as error:
        raise Temporary(f"the connection to {part.node} was lost: {error}") from error
    finally:
        work.end()


def _connect(work: Work, at: str, trust: SSLContext, node: str) -> SSLSocket:
    """Connect once the part listens. Raises `Temporary` with its error message if it fails."""
    limit = Deadline(BEGIN_SECONDS)
    while True:
        try:
            return connections.connect(at, trust, LOOK_SECONDS, routes.connect)
        except Failed as error:
            work.check()
            if limit.passed():
                raise Temporary(
                    f"{node} is unreachable: {error}",
                    cure=f"The workstation must reach port {PORT} on the nodes.",
                ) from error
