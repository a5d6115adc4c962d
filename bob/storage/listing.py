"""The storage's rows in `bob disk ls` and `bob service ls`. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from bob.state.view import ClusterView
from bob.storage import db_devices
from bob.storage.disks import DB, Disk, is_file, locate
from bob.storage.record import NAME, Storage, of_view
from bob.storage.report import Report


def rows_of(
    host: str, found: Sequence[Disk] | None, storage: Storage, works: Mapping[int, bool]
) -> Iterator[dict[str, Any]]:
    """Yield rows for a host's OSDs, then its other disks. `found` is None if it is unreachable."""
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
    own = storage.disks_of(host)
    for name, keys in db_devices.carried(own).items():
        disk = next((each for each in others if db_devices.is_on(own[keys[0]].db, each)), None)
        others = [each for each in others if each != disk]
        state = "missing" if found is not None and disk is None else DB
        shown = disk or Disk(name.rpartition("/")[2], name, 0, "")
        yield _row(host, shown, state) | {"db_of": [f"osd.{own[key].id}" for key in keys]}
    for disk in others:
        yield _row(host, disk, "retired" if disk.osd in storage.retired else disk.state)


def names_of(row: Mapping[str, Any]) -> tuple[str, ...]:
    """Return every name by which an operator may refer to a disk."""
    return row["name"], f"/dev/{row['name']}", row["disk"], row["osd"], *row["links"]


def replacement(storage: Storage, row: Mapping[str, Any], by: str) -> dict[str, Any]:
    """Build the parameters of a `replace-disk` request."""
    old = storage.osds[row["uuid"]].model_dump(exclude={"id", "drained"}, exclude_none=True)
    return {**old, "osd": row["uuid"], "by": by, "reuse": by in names_of(row)}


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


def service_row(view: ClusterView | None, *, known: bool = True) -> dict[str, Any]:
    """Return Ceph's row for `bob service ls`, counting each host with OSDs as an instance.

    `view` is None without a cluster. `known` is False if there is a cluster but it does not
    respond.
    """
    storage = of_view(view) if view else None
    found = view.storage.get("report") if view else None
    report = Report.model_validate(found) if found else None
    hosts = sorted({osd.node for osd in storage.osds.values()}) if storage else []
    bad = {disk.node for disk in report.disks if not disk.up} if report else set(hosts)
    return {
        "name": NAME,
        "title": "replicated storage for VMs (bob storage status)",
        "driver": "systemd",
        "from": "bob",
        "deployed": storage is not None if known else None,
        "instances": {"wanted": len(hosts), "healthy": len(set(hosts) - bad)} if storage else None,
        "count": "every host with disks in the inventory",
        "generation": None,
        "newest_generation": 0,
        "image": None,
        "nodes": hosts,
    }
