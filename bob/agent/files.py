"""Atomic file replacement: even after a power loss, a file is either the old or the new one."""

from __future__ import annotations

import grp
import os
import pwd
import stat
import tempfile
from collections.abc import Iterable
from pathlib import Path, PurePath

from bob.agent.machine import Machine
from bob.errors import Permanent, Temporary
from bob.provision.rendering import NodeFile


def differing(machine: Machine, files: Iterable[NodeFile]) -> tuple[NodeFile, ...]:
    """Return the files whose content, mode or owner on this host differs."""
    return tuple(file for file in files if not _as_wanted(machine.path(file.path), file))


def replace(machine: Machine, *files: NodeFile) -> None:
    """Install the files. Idempotent and safe to interrupt.

    All are staged before the first is renamed, because an agent with a new certificate and its old
    key would never start again. If they do not all fit, raises `Temporary` and replaces none.
    """
    written: dict[Path, Path] = {}
    try:
        for file in files:
            _write_beside(machine.path(file.path), file, written)
        for place, new in written.items():
            new.replace(place)
    except BaseException:
        for new in written.values():
            new.unlink(missing_ok=True)
        raise
    for folder in {place.parent for place in written}:
        _sync_folder(folder)


def _write_beside(place: Path, file: NodeFile, written: dict[Path, Path]) -> None:
    """Stage the file under a temporary name, which is added to `written` before writing."""
    owner = _owner(file)
    try:
        _make_folder(place.parent)
        descriptor, name = tempfile.mkstemp(dir=place.parent, prefix=f".{place.name}.")
        written[place] = Path(name)
        with os.fdopen(descriptor, "wb") as handle:
            handle.write(file.content)
            os.fchown(descriptor, *owner)
            os.fchmod(descriptor, file.mode)
            handle.flush()
            os.fsync(descriptor)
    except OSError as error:
        raise Temporary(
            f"cannot write {file.path}: {error.strerror}",
            cure=f"Free some disk space: df -h {PurePath(file.path).parent}",
        ) from error


def _make_folder(folder: Path) -> None:
    """Create a directory and its parents with mode 0755, regardless of the unit's umask."""
    if not folder.exists():
        _make_folder(folder.parent)
        folder.mkdir(exist_ok=True)
        folder.chmod(0o755)


def _as_wanted(place: Path, file: NodeFile) -> bool:
    try:
        found = place.lstat()
        return (
            stat.S_ISREG(found.st_mode)
            and stat.S_IMODE(found.st_mode) == file.mode
            and (found.st_uid, found.st_gid) == _owner(file)
            and found.st_size == len(file.content)
            and place.read_bytes() == file.content
        )
    except FileNotFoundError:
        return False


def _owner(file: NodeFile) -> tuple[int, int]:
    try:
        return pwd.getpwnam(file.owner).pw_uid, grp.getgrnam(file.group).gr_gid
    except KeyError as error:
        raise Permanent(
            f"{file.path}: {error.args[0]}",
            cure="Run bob init again: it creates the users and groups.",
        ) from None


def _sync_folder(folder: Path) -> None:
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
