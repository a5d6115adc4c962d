"""Atomic, synced file writes: a power cut leaves either the old or the new content."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

PART = ".part"
Owner = tuple[int, int] | None
"""User and group id."""


@contextmanager
def replacing(path: Path, mode: int = 0o644, owner: Owner = None) -> Iterator[BinaryIO]:
    """Yield a temporary file that replaces `path` on success and is removed on failure."""
    part = path.with_name(f".{path.name}{PART}")
    part.unlink(missing_ok=True)
    try:
        with os.fdopen(os.open(part, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            if owner:
                os.fchown(file.fileno(), *owner)
            os.fchmod(file.fileno(), mode)
            yield file
            file.flush()
            os.fsync(file.fileno())
        part.replace(path)
    finally:
        part.unlink(missing_ok=True)
    sync_directory(path.parent)


def write_durably(path: Path, text: str, mode: int = 0o644, owner: Owner = None) -> None:
    """Replace a text file."""
    with replacing(path, mode, owner) as file:
        file.write(text.encode())


def write_if_changed(path: Path, text: str, mode: int = 0o644, owner: Owner = None) -> bool:
    """Replace a text file unless it has this content; True if it was written."""
    if path.exists() and path.read_bytes() == text.encode():
        return False
    write_durably(path, text, mode, owner)
    return True


def sync_directory(directory: Path) -> None:
    """Make the entries of a directory survive a power cut."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
