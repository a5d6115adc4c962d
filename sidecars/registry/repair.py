"""Repairs the files that a crash or a full disk leaves empty in docker-registry's data directory.

docker-registry writes links and manifests in place. It answers 500 for an empty one, and takes an
empty manifest for stored, so that not even a new push replaces it.
"""

from __future__ import annotations

import hashlib
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from sidecars.runtime.log import LOG

REPOSITORIES, BLOBS = "docker/registry/v2/repositories", "docker/registry/v2/blobs"
WRITE_SECONDS = 60.0  # a file that stays empty this long is damaged, not being written
EMPTY = hashlib.sha256().hexdigest()


def repair(data: Path) -> None:
    """Restore empty links whose path has their digest, and remove empty tags and manifests.

    What is removed comes back from a peer, or with the next push.
    """
    for link in _damaged((data / REPOSITORIES).glob("**/link")):
        LOG.warning("%s is empty", link)
        if link.parent.name == "current":
            link.unlink(missing_ok=True)
        else:
            link.write_text(":".join(link.parts[-3:-1]))
    for blob in _damaged((data / BLOBS).glob("*/*/*/data")):
        if blob.parent.name != EMPTY:
            LOG.warning("%s is empty", blob)
            blob.unlink(missing_ok=True)


def has_manifest(data: Path, digest: str) -> bool:
    """Return whether the manifest with this digest is stored, and not empty."""
    algorithm, _, name = digest.partition(":")
    try:
        return (data / BLOBS / algorithm / name[:2] / name / "data").stat().st_size > 0
    except FileNotFoundError:
        return False


def _damaged(files: Iterable[Path]) -> Iterator[Path]:
    for file in files:
        with suppress(FileNotFoundError):
            found = file.stat()
            if not found.st_size and time.time() - found.st_mtime >= WRITE_SECONDS:
                yield file
