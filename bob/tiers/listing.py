"""The tiers as `bob storage tier ls` and the web console show them."""

from __future__ import annotations

from dataclasses import dataclass

from bob.clients.consul import Consul
from bob.keys import TIER_SPACE_KEY
from bob.storage import report, tiers
from bob.tiers import exports
from bob.units import GIB


@dataclass(frozen=True)
class Row:
    """A tier. `free` is in bytes, and null while unknown."""

    name: str
    kind: str
    storage: str
    default: bool
    encryption: bool
    free: int | None


def rows(consul: Consul) -> list[Row]:
    """List the tiers for volumes."""
    known, (ceph, seen) = tiers.read(consul), report.latest(consul)
    space = entry.json() if (entry := consul.kv.get(TIER_SPACE_KEY)) else {}
    free = {pool: each[1] * GIB for pool, each in space.items()} | dict(seen.room if seen else {})
    for name in known.of(tiers.NFS):
        for each in filter(lambda e: e.size, exports.read(consul, name).values()):
            free[known.pool(name)] = each.size * (100 - each.used) // 100
    found = [(n, known.pool(n), e) for n, e in sorted(known.tiers.items()) if n != tiers.SHARE]
    if ceph:
        own = tiers.Tier(kind="ceph", device_class=ceph.classes.get(tiers.DEFAULT_POOL, ""))
        found.insert(0, (tiers.STANDARD, tiers.DEFAULT_POOL, own))
    return [
        Row(
            name,
            tier.kind,
            tier.summary,
            name in (tiers.STANDARD, known.primary),
            known.encryption and tier.kind == tiers.CEPH,
            free.get(f"{pool}.data" if tier.erasure else pool),
        )
        for name, pool, tier in found
    ]
