"""The bundle file format: a tar archive whose first member lists the SHA-256 of all others."""

from __future__ import annotations

import hashlib
import io
import os
import tarfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Annotated, Literal

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from bob.errors import UsageError

MANIFEST = "manifest.json"
MANIFEST_BYTES = CHUNK = 2**20
Place = Annotated[str, Field(pattern=r"^\w[\w.+-]*(/\w[\w.+-]*)+$")]  # cannot leave its directory


class Manifest(BaseModel):
    """What a bundle holds. `files` maps each path to its SHA-256."""

    model_config = ConfigDict(frozen=True, extra="ignore")

    format: Literal[1] = 1
    created: Annotated[str, Field(pattern=r"^[0-9]{8}T[0-9]{6}Z$")]
    machine: str
    debian: tuple[str, ...]
    release: str
    images: tuple[str, ...]
    packages: tuple[str, ...]
    tools: Mapping[str, str]
    files: Mapping[Place, str]

    @property
    def digest(self) -> str:
        """A SHA-256 that covers the whole content."""
        return hashlib.sha256(self.model_dump_json().encode()).hexdigest()


def write(sink: IO[bytes], manifest: Manifest, files: Mapping[str, Path]) -> None:
    """Write an archive of these files, which are given by their path within it."""
    with tarfile.open(fileobj=sink, mode="w", dereference=True) as archive:
        entry, text = tarfile.TarInfo(MANIFEST), manifest.model_dump_json(indent=1).encode()
        entry.size = len(text)
        archive.addfile(entry, io.BytesIO(text))
        for place, file in files.items():
            archive.add(file, place)


def manifest_of(file: Path) -> Manifest:
    """Read the manifest alone. Raises `UsageError`."""
    with _opened(file) as (_, manifest):
        return manifest


def verify(file: Path, into: Path | None = None) -> Manifest:
    """Check every file against the manifest, and extract it if asked to. Raises `UsageError`."""
    with _opened(file) as (archive, manifest):
        expected = dict(manifest.files)
        while member := archive.next():
            content = archive.extractfile(member) if member.isfile() else None
            if content is None or member.name not in expected:
                raise _damaged(file, f"{member.name!r} does not belong in it")
            target = into / member.name if into else None
            if _copy(content, target) != expected.pop(member.name):
                raise _damaged(file, f"the checksum of {member.name} is wrong")
            if target:
                target.chmod(0o755 if member.mode & 0o100 else 0o644)
                os.utime(target, (member.mtime, member.mtime))  # an image's mtime gives its age
        if expected:
            raise _damaged(file, f"{min(expected)} is missing")
        return manifest


def _copy(content: IO[bytes], target: Path | None) -> str:
    """Copy a member to `target`, if there is one, and return its SHA-256."""
    digest = hashlib.sha256()
    if target:
        target.parent.mkdir(parents=True, exist_ok=True)
    with (target or Path(os.devnull)).open("wb") as sink:
        while chunk := content.read(CHUNK):
            digest.update(chunk)
            sink.write(chunk)
        if target:
            sink.flush()
            os.fsync(sink.fileno())
    return digest.hexdigest()


@contextmanager
def _opened(file: Path) -> Iterator[tuple[tarfile.TarFile, Manifest]]:
    if not file.is_file() or not os.access(file, os.R_OK):
        raise UsageError(f"{file} is not a readable file", cure="Write one with: bob bundle FILE")
    try:
        with tarfile.open(file, "r:") as archive:
            first = archive.next()
            content = archive.extractfile(first) if first and first.isfile() else None
            try:
                manifest = Manifest.model_validate_json(
                    content.read(MANIFEST_BYTES) if content else b""
                )
            except ValidationError:
                raise _damaged(file, "it has no manifest that this Bob can read") from None
            yield archive, manifest
    except tarfile.TarError as error:
        raise _damaged(file, str(error)) from None


def _damaged(file: Path, reason: str) -> UsageError:
    return UsageError(
        f"{file} is not an intact bundle: {reason}",
        cure="Copy it again, uncompressed, or write a new one with bob bundle.",
    )
