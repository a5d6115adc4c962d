"""What the S3 gateway and CephFS need of Ceph: pools, users and packages."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from bob.storage.record import Pool, Storage

GATEWAY, MDS = "radosgw", "mds"
FILE_SYSTEM, METADATA, DATA = "shares", "shares.meta", "shares.data"
GATEWAY_USER, SHARES_USER = "client.rgw", "client.shares"
MDS_CAPS = {
    "mon": "profile mds",
    "mgr": "profile mds",
    "mds": "allow",
    "osd": "allow rw tag cephfs *=*",
}
RGW_METADATA = "control", "meta", "log", "buckets.index", "buckets.non-ec"


@dataclass(frozen=True)
class Needs:
    """The needs of a catalogue service. It gets the keys of `users`, but not those of `others`."""

    pools: Mapping[str, Pool]
    users: Mapping[str, Mapping[str, str]]
    others: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    packages: tuple[str, ...] = ()
    masked: tuple[str, ...] = ()


NEEDS = {
    GATEWAY: Needs(
        {
            ".rgw.root": Pool(application="rgw"),
            **{f"default.rgw.{each}": Pool(application="rgw") for each in RGW_METADATA},
            "default.rgw.buckets.data": Pool(application="rgw", bulk=True),
        },
        {GATEWAY_USER: {"mon": "allow r", "osd": "allow rwx tag rgw *=*"}},
    ),
    MDS: Needs(
        {METADATA: Pool(application="cephfs"), DATA: Pool(application="cephfs", bulk=True)},
        {f"mds.m{number}": MDS_CAPS for number in range(3)},
        {SHARES_USER: {"mon": "allow r", "mgr": "allow module volumes rw"}},
        ("nfs-ganesha", "nfs-ganesha-ceph"),
        ("nfs-ganesha.service",),
    ),
}


def of(storage: Storage) -> dict[str, Needs]:
    """Return the needs of the services that Ceph has been prepared for."""
    return {name: NEEDS[name] for name in storage.services if name in NEEDS}


def adding(storage: Storage, services: Iterable[str]) -> Storage:
    """Return a copy with these services and their pools."""
    names = tuple(sorted({*storage.services, *services}))
    new = {name: pool for each in names for name, pool in NEEDS[each].pools.items()}
    return storage.model_copy(update={"services": names, "pools": {**new, **storage.pools}})
