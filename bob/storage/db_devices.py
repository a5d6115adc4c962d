"""Gives the OSDs on HDDs a partition on an SSD, for their DB and WAL. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence

from bob.storage.disks import BLANK, DB, DB_PREFIX, Disk
from bob.storage.record import Db, Osd
from bob.units import GIB, MIB

SHARE, LEAST, TABLE = 0.04, GIB, 4 * MIB  # of its HDD; in bytes; for the partition table


def is_on(db: Db | None, disk: Disk) -> bool:
    """Return whether a DB is on this disk."""
    return db is not None and (
        db.identity == disk.identity if db.identity else disk.called(db.disk)
    )


def named(
    wanted: Iterable[str], found: Sequence[Disk], own: Collection[Osd], wipe: Collection[str] = ()
) -> tuple[list[Disk], list[str]]:
    """Return the usable SSDs that a host's inventory entries name, and why the others are not."""
    usable, refused = [], []
    for word in (each.removeprefix(DB_PREFIX) for each in wanted if each.startswith(DB_PREFIX)):
        if (disk := next((each for each in found if each.called(word)), None)) is None:
            if not any(each.db and each.db.disk == word for each in own):  # its OSDs report it
                refused.append(f"{word} does not exist")
        elif (
            disk.state in BLANK
            or (disk.state == DB and any(is_on(e.db, disk) for e in own))
            or (any(map(disk.called, wipe)) and not disk.osd)
        ):
            usable.append(disk)
        else:
            refused.append(f"{disk.name} is not empty ({disk.state})")
    return usable, refused


def assign(new: Mapping[str, Osd], ssds: Sequence[Disk], own: Collection[Osd]) -> dict[str, Osd]:
    """Return the `new` OSDs on HDDs, each with a DB if one fits. `own` includes retired OSDs.

    All partitions of an SSD have one size, and one is left over at first: a failed HDD keeps its
    partition until its replacement has been filled.
    """
    used = {ssd: [e.db.size for e in own if e.db and is_on(e.db, ssd)] for ssd in ssds}
    each_gets, found = -(-len(new) // max(len(ssds), 1)), dict(new)
    wanted = max(LEAST, int(SHARE * max((each.size for each in new.values()), default=0)))
    slots = {
        e: max(used[e], default=min(wanted, (e.size - TABLE) // (each_gets + 1)) // MIB * MIB)
        for e in ssds
    }
    for key, osd in new.items():
        if roomy := [e for e in ssds if LEAST <= slots[e] <= e.size - TABLE - sum(used[e])]:
            ssd = min(roomy, key=lambda each: len(used[each]))
            used[ssd].append(slots[ssd])
            db = Db(disk=ssd.alias, identity=ssd.identity, size=slots[ssd])
            found[key] = osd.model_copy(update={"db": db})
    return found


def carried(osds: Mapping[str, Osd]) -> dict[str, list[str]]:
    """Group a host's OSDs by the SSD that has their DB."""
    found: dict[str, list[str]] = {}
    for key, osd in osds.items():
        if osd.db:
            found.setdefault(osd.db.disk, []).append(key)
    return found
