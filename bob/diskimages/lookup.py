"""Finds the files that a descriptor or a disk refers to, in an archive or a local directory."""

from __future__ import annotations

import os
import unicodedata
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cache
from itertools import islice
from pathlib import Path

from bob.diskimages.files import MEMBERS, Beside, File
from bob.errors import UsageError

# Windows writes the names in a zip with the system's code page, and does not say which.
CODE_PAGES = ("utf-8", "gbk", "cp932", "cp949", "big5", "cp866", "cp850")
DESKTOP_FILES = (".ds_store", "thumbs.db", "desktop.ini")


def is_clutter(file: File) -> bool:
    """Return whether this is a metadata file added by macOS or Windows."""
    return file.name.startswith("._") or file.name.lower() in DESKTOP_FILES


def among(members: Sequence[File]) -> Beside:
    """Return a lookup over an archive's members. An ambiguous name raises `UsageError`."""
    names = [each.name for each in members]

    @cache
    def find(name: str) -> File | None:
        return None if (index := _index(names, name)) is None else members[index]

    return find


def in_directory(directory: Path) -> Beside:
    """Return a lookup over a local directory's files."""

    def find(name: str) -> File | None:
        paths = list(directory.iterdir())
        index = _index([each.name for each in paths], name)
        return None if index is None else File.of(paths[index])

    return find


def below(directory: Path) -> list[File]:
    """List the regular files in a directory tree. Raises `UsageError` for too many."""
    paths = sorted(islice(directory.rglob("*"), MEMBERS + 1))
    if len(paths) > MEMBERS:
        raise UsageError(
            f"{directory} has more than {MEMBERS} files", cure="Pass the directory of one VM."
        )
    return [File.of(each) for each in paths if each.is_file()]


def recording(beside: Beside, used: set[object]) -> Beside:
    """Wrap `beside`, and add the identity of each file that it finds to `used`."""

    def find(name: str) -> File | None:
        if found := beside(name):
            used.add(found.identity)
        return found

    return find


def _index(names: Sequence[str], name: str) -> int | None:
    """Match a name exactly, else as Windows and macOS do, else as a zip may have garbled it."""
    folded, garbled = _folded(name), set(_garbled(name))
    found = (
        [index for index, each in enumerate(names) if each == name]
        or [index for index, each in enumerate(names) if _folded(each) == folded]
        or [index for index, each in enumerate(names) if each in garbled]
    )
    if len(found) > 1:
        raise UsageError(
            f"{len(found)} files are named {name!r}",
            cure="Put the files of one VM into a directory, each with a name of its own.",
        )
    return found[0] if found else None


def _folded(name: str) -> str:
    return unicodedata.normalize("NFC", name).casefold()


def _garbled(name: str) -> Iterator[str]:
    for page in CODE_PAGES:
        with suppress(UnicodeError):
            yield from (name.encode(page).decode("cp437"), os.fsdecode(name.encode(page)))
