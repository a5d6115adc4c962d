"""The files in a VM's backup, once it is open on this server."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import Annotated
from urllib.parse import quote

from fastapi import Query
from fastapi.responses import StreamingResponse

from bob.actions.model import Key
from bob.actions.users import NotFound
from bob.backups import browsing
from bob.backups.catalog import VM
from bob.errors import UsageError
from bob.web.views.backups import BackupRow, history_of
from bob.web.visit import AsMember, Visit

InGuest = Annotated[str, Query(pattern=r"^/[^\x00]*$", max_length=4096)]
Device = Annotated[str, Query(max_length=255, description="Default: the guest's own tree.")]


@dataclass(frozen=True)
class Entry:
    """A directory entry.

    `kind` is directory, file, link or other. `size` is in bytes, and `changed` is a Unix time.
    """

    name: str
    kind: str
    size: int
    changed: int


@dataclass(frozen=True)
class Directory:
    """A listing. `more` counts the omitted entries; `devices` are the backup's file systems."""

    open: bool = False
    entries: list[Entry] = field(default_factory=list)
    more: int = 0
    devices: list[str] = field(default_factory=list)
    error: str = ""


@dataclass(frozen=True)
class Files:
    """One path in a backup. `directory` is null while it loads."""

    backup: BackupRow
    device: str
    path: str
    directory: Directory | None


def _find(visit: Visit, subject: str, backup: str) -> BackupRow:
    visit.user = visit.user.acting  # files hold secrets, which an auditor may not read
    for each in history_of(visit, subject, required=True) or ():
        if each.id == backup and each.kind == VM:
            return each
    raise NotFound("there is no such backup of a VM")


def _listed(subject: str, backup: str, device: str, path: str) -> Directory:
    try:
        found = browsing.ask("list", subject, backup, device, path)[0]
    except browsing.NotOpen:
        return Directory()
    except UsageError as error:
        devices = browsing.ask("devices", subject, backup)[0]["devices"]
        return Directory(open=True, devices=devices, error=error.message)
    entries = [Entry(**each | {"name": printable(each["name"])}) for each in found["entries"]]
    return Directory(True, entries, found["more"], found["devices"])


def printable(name: str) -> str:
    """Replace the bytes of a name that are not UTF-8."""
    return name.encode(errors="replace").decode()


def backup_files(
    visit: AsMember, subject: Key, backup: Key, path: InGuest = "/", device: Device = ""
) -> Files:
    """A directory in a backup. The action open-backup has to open it first, on the same server."""
    row, key = _find(visit, subject, backup), (subject, backup, device, path)
    return Files(
        row, device, path, visit.read(visit.source("Files", key, lambda: _listed(*key), 60))
    )


def download(
    visit: AsMember, subject: Key, backup: Key, path: InGuest = "/", device: Device = ""
) -> StreamingResponse:
    """A file of an open backup, or a directory as a tar archive."""
    _find(visit, subject, backup)
    answer, data = browsing.ask("get", subject, backup, device, path)
    name = (PurePosixPath(path).name or "root") + ".tar" * answer["directory"]
    headers = {"Content-Disposition": f"attachment; filename*=UTF-8''{quote(name, safe='')}"}
    return StreamingResponse(data, headers=headers, media_type="application/octet-stream")
