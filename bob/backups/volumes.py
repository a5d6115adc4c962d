"""Restores volumes, whose tier may have changed or gone since their backup."""

from __future__ import annotations

from bob.backups import luks, steps
from bob.backups.catalog import Backup, Part
from bob.backups.store import Store
from bob.backups.subjects import volume_image
from bob.clients.openstack import VOLUME, Client, Json
from bob.errors import Permanent
from bob.operations.step import OperationContext
from bob.projects.api import Api
from bob.storage import tiers


def type_for(api: Client, old: Json) -> Json:
    """Return the fields that give a new volume the old one's type, or else the standard tier.

    A type may have become encrypted since the backup, but the restored data is as it was.
    """
    known = {each["name"]: each["id"] for each in api.listed(VOLUME, "/types", "volume_types")}
    encrypted = bool(old.get("encrypted"))
    for name in (old.get("volume_type"), tiers.STANDARD + tiers.ENCRYPTED):
        if name in known and encrypted == bool(
            api.ask(VOLUME, "GET", f"/types/{known[name]}/encryption")
        ):
            return {"volume_type": name}
    if encrypted:
        raise Permanent("a volume is encrypted, so first: bob deploy encryption")
    return {}


def staging_pool(context: OperationContext, image: str) -> str:
    """Return the pool for a volume's copy: that of `image`, if this cloud has its tier."""
    known, pool = tiers.read(context.consul), image.partition("/")[0]
    if tiers.kind_of(pool) == tiers.ARRAY:
        raise Permanent("Bob cannot write to a volume on an array; restore a copy with --as NAME")
    if pool in map(known.pool, known.tiers):
        return pool
    return known.pool(known.primary) if known.primary else tiers.DEFAULT_POOL


def replace(
    context: OperationContext,
    store: Store,
    backup: Backup,
    part: Part,
    copy: str,
    pair: tuple[Json, Json],
) -> None:
    """Put the `copy` of a part into a volume. `pair` is the backup's volume, and this one."""
    image = volume_image(pair[1])
    if (near := f"{staging_pool(context, image)}/{copy.partition('/')[2]}") != copy:
        with steps.repositories(context, store).reading(backup) as its:  # no rename crosses pools
            steps.stage(context, its, part, near)
        store.rbd.remove(f"{near}-old")
    luks.adapt(Api(context), store.rbd, near, *pair)
    store.rbd.replace(image, near)
