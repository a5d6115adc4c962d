"""Repairs the files that a crash or a full disk damages in docker-registry's data directory.

docker-registry writes links and manifests in place. It answers 500 for an empty one, and takes an
empty or truncated manifest for stored, so that not even a new push replaces it.
"""

from __future__ import annotations

import hashlib
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from sidecars.runtime.log import LOG

REPOSITORIES, BLOBS = "docker/registry/v2/repositories", "docker/registry/v2/blobs"
REVISION = "_manifests/revisions/*/*/link"
WRITE_SECONDS = 60.0  # a file that stays incomplete this long is damaged, not being written
EMPTY = hashlib.sha256().hexdigest()


def repair(data: Path) -> None:
    """Restore empty links whose path has their digest, and remove empty tags and damaged manifests.

    What is removed comes back from a peer, or with the next push.
    """
    links = list((data / REPOSITORIES).glob("**/link"))
    for link in _damaged(links, _is_empty):
        LOG.warning("%s is empty", link)
        if link.parent.name == "current":
            link.unlink(missing_ok=True)
        else:
            link.write_text(_digest(link))
    for blob in _damaged((data / BLOBS).glob("*/*/*/data"), _is_empty):
        if blob.parent.name != EMPTY:
            LOG.warning("%s is empty", blob)
            blob.unlink(missing_ok=True)
    manifests = (_blob(data, _digest(link)) for link in links if link.match(REVISION))
    for blob in _damaged(manifests, _is_altered):
        LOG.warning("%s does not match its digest", blob)
        blob.unlink(missing_ok=True)


def has_manifest(data: Path, digest: str) -> bool:
    """Return whether the manifest with this digest is stored intact."""
    try:
        return not _is_altered(_blob(data, digest))
    except FileNotFoundError:
        return False


def _digest(link: Path) -> str:
    return ":".join(link.parts[-3:-1])


def _blob(data: Path, digest: str) -> Path:
    algorithm, _, name = digest.partition(":")
    return data / BLOBS / algorithm / name[:2] / name / "data"


def _is_empty(file: Path) -> bool:
    return not file.stat().st_size


def _is_altered(blob: Path) -> bool:
    algorithm, _, name = blob.parts[-4:-1]
    return hashlib.new(algorithm, blob.read_bytes()).hexdigest() != name


def _damaged(files: Iterable[Path], is_wrong: Callable[[Path], bool]) -> Iterator[Path]:
    for file in files:
        with suppress(FileNotFoundError):
            if is_wrong(file) and time.time() - file.stat().st_mtime >= WRITE_SECONDS:
                yield file
