"""Builds the requests on backups that the CLI and the web console share.

Restores are built by `decide.restore_request`.
"""

from __future__ import annotations

from collections.abc import Iterable

from bob.backups.catalog import Backup
from bob.operations.record import Request


def back_up_all(target: str, *, is_copy: bool, expiring: bool = False) -> Request:
    """Back up everything now, or let a copy catch up with its source."""
    if is_copy:
        return Request("copy-backups", target)
    return Request("back-up", target, {} if expiring else {"manual": True})


def back_up_vm(target: str, vm: str) -> Request:
    """Back up the VM with this id."""
    return Request("back-up", target, {"vm": vm})


def verify(target: str, backups: Iterable[Backup] = ()) -> Request:
    """Verify the checksums of these backups, or of all."""
    return Request("verify-backups", target, {"ids": [each.id for each in backups]})


def drill(target: str, backup: Backup | None = None) -> Request:
    """Restore and boot a VM's backup as a test, by default the next in turn."""
    return Request("drill", target, {"backup": backup.id} if backup else {})


def open_files(target: str, backup: Backup, server: str) -> Request:
    """Open a VM's backup on a server, so that its files can be read."""
    params = {"backup": backup.id, "subject": backup.subject, "files": server}
    return Request("restore-vm", target, params)


def add_target(name: str, url: str, copy_of: str = "", *, read_only: bool = False) -> Request:
    """Open or create the repository of a target whose login has been stored."""
    return Request(
        "add-backup-target", name, {"url": url, "copy_of": copy_of, "read_only": read_only}
    )


def remove_target(name: str) -> Request:
    """Forget a target, and leave its backups there."""
    return Request("remove-backup-target", name)
