"""The rows of `bob disk ls`. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from bob.storage.disks import Disk, is_file, locate
from bob.storage.record import Storage


def rows_of(
    host: str, found: Sequence[Disk] | None, storage: Storage, works: Mapping[int, bool]
) -> Iterator[dict[str, Any]]:
    """A host's OSDs, then its other disks. `found` is None when the host does not answer."""
    others = list(found or ())
    for key, osd in storage.disks_of(host).items():
        disk = locate(key, osd, others)
        missing = found is not None and disk is None and not is_file(osd.disk)
        others = [each for each in others if each != disk]
        shown = disk or Disk(osd.disk.rpartition("/")[2], osd.disk, osd.size, "")
        yield _row(host, shown, "missing" if missing else "storage") | {
            "osd": None if osd.id is None else f"osd.{osd.id}",
            "works": None if osd.id is None else works.get(osd.id),
            "uuid": key,
        }
    for disk in others:
        yield _row(host, disk, "retired" if disk.osd in storage.retired else disk.state)


def _row(host: str, disk: Disk, state: str) -> dict[str, Any]:
    return {
        "host": host,
        "name": disk.name,
        "disk": disk.alias,
        "links": [*disk.links],
        "size": disk.size,
        "state": state,
        "osd": None,
        "works": None,
        "uuid": None,
    }
