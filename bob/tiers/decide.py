"""Decides whether a tier can be added, and what it needs of Ceph. Pure."""

from __future__ import annotations

from bob.errors import PreflightRefused, UsageError
from bob.state.view import ClusterView
from bob.storage import record, report, tiers
from bob.storage.placement import COPIES, PARITY
from bob.storage.record import Pool, Storage
from bob.storage.tiers import Tier

MOST = 8  # each is a process of cinder-volume
NARROW, WIDE = 2, 4  # data chunks


def is_primary(view: ClusterView, tier: Tier) -> bool:
    """Return whether a new tier takes Ceph's place."""
    has_storage = record.of_view(view) or tiers.of_view(view).primary
    return tier.kind == tiers.NFS and not has_storage


def hosts(view: ClusterView, tier: Tier) -> int:
    """Count the hosts that have a disk of the tier's class."""
    disks = report.of_view(view).disks
    return len({e.node for e in disks if e.taken and tier.device_class in ("", e.device_class)})


def check(view: ClusterView, name: str, tier: Tier) -> None:
    """Raise `UsageError` or `PreflightRefused` if the tier cannot be added."""
    known = tiers.of_view(view).tiers
    if old := known.get(name):
        if old.model_copy(update={"checking": "", "owner": ""}) != tier:
            cure = f"Choose another name, or first: bob storage tier rm {name}"
            raise UsageError(f"the tier {name} already exists: {old.summary}", cure=cure)
        return
    if len(known) >= MOST:
        raise UsageError(f"the limit is {MOST} tiers", cure="Remove one: bob storage tier rm")
    if is_primary(view, tier):
        if view.services.keys() & {"compute", "glance"}:
            cure = "Attach the export before bob deploy cloud, or deploy Ceph first."
            raise PreflightRefused("this cloud keeps its VMs on local disks", cure=cure)
        if view.cluster.storage:
            cure = "Wait for it, or remove `storage` from the inventory: bob apply"
            raise PreflightRefused("the inventory asks for Ceph", cure=cure)
    elif "cinder" not in view.services:
        raise UsageError("tiers need a cloud with volumes", cure="First: bob deploy cloud")
    if tier.kind in (tiers.CEPH, tiers.CEPHFS):
        _check_ceph(view, name, tier)


def _check_ceph(view: ClusterView, name: str, tier: Tier) -> None:
    if (ceph := record.of_view(view)) is None:
        raise UsageError("this cluster has no Ceph", cure="Deploy it: bob deploy ceph")
    fewest = NARROW + PARITY + 1 if tier.erasure else COPIES
    if tier.kind == tiers.CEPH and (count := hosts(view, tier)) < fewest:
        raise PreflightRefused(
            f"the tier needs {fewest} hosts with {tier.device_class.upper() or 'disk'}s, but "
            f"{count} have one",
            cure="List the disks and their classes: bob storage explain",
        )
    old = ceph.pools.get(tiers.PREFIXES[tiers.CEPH] + name)
    if old and old.bulk == tier.erasure:
        cure = "Choose another name."
        raise UsageError(f"Ceph still has the pool of another kind of tier {name}", cure=cure)


def with_pools(ceph: Storage, pool: str, tier: Tier, host_count: int) -> Storage:
    """Return the Ceph record with a tier's pools. One host stays spare, to recover to."""
    new, data = {pool: Pool(bulk=not tier.erasure)}, f"{pool}.data" if tier.erasure else pool
    if tier.erasure:
        new[data] = Pool(bulk=True, chunks=WIDE if host_count > WIDE + PARITY else NARROW)
    classes = {**ceph.classes, **dict.fromkeys(new, tier.device_class)}
    return ceph.model_copy(update={"pools": {**new, **ceph.pools}, "classes": classes})
