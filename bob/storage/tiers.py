"""The record of storage tiers: Cinder's back ends besides the pool `volumes`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Literal

from pydantic import BaseModel, ConfigDict

from bob.clients.consul import Consul, KvEntry
from bob.keys import TIERS_KEY
from bob.state.cluster_records import ClusterRecords
from bob.state.view import ClusterView

CEPH, NFS, ARRAY, CEPHFS = "ceph", "nfs", "array", "cephfs"
STANDARD, SHARE, ENCRYPTED = "standard", "share", "-encrypted"
DEFAULT_POOL, DEFAULT_TYPE = "volumes", "__DEFAULT__"
ON_NFS = "NFS, without snapshots"
"""The description of such a volume type, which is all that members see of its back end."""
PREFIXES = {CEPH: "volumes-", NFS: "nfs-", ARRAY: "array-", CEPHFS: "cephfs-"}


class Tier(BaseModel):
    """One back end. An export is `checking` until every host has written to it."""

    model_config = ConfigDict(frozen=True, extra="ignore")

    kind: Literal["ceph", "nfs", "array", "cephfs"]
    device_class: str = ""
    erasure: bool = False
    export: str = ""
    options: str = ""
    driver: str = ""
    checking: str = ""
    """The host that may create Bob's directory on the export."""
    owner: str = ""
    """The text that marks that directory as this tier's."""

    @property
    def summary(self) -> str:
        """What it stores on, for people."""
        disks = f"{self.device_class.upper()}s" if self.device_class else "all disks"
        return {
            CEPH: f"Ceph on {disks}, {'erasure-coded' if self.erasure else 'replicated'}",
            NFS: f"NFS {self.export}",
            ARRAY: f"array, {self.driver.rpartition('.')[2]}",
            CEPHFS: "NFS shares on CephFS: use bob share",
        }[self.kind]


class Tiers(BaseModel):
    """All tiers by name. The `primary` export takes Ceph's place, also for VMs and images."""

    model_config = ConfigDict(frozen=True, extra="ignore")

    tiers: Mapping[str, Tier] = {}
    primary: str = ""
    encryption: bool = False

    def of(self, kind: str) -> dict[str, Tier]:
        """Return the tiers of one kind."""
        return {name: each for name, each in self.tiers.items() if each.kind == kind}

    def pool(self, name: str) -> str:
        """Return the name of a tier's Cinder back end, which is also that of its Ceph pool."""
        return PREFIXES[self.tiers[name].kind] + name

    def having(self, name: str, tier: Tier | None) -> Tiers:
        """Return a copy with this tier, or without it."""
        others = {key: each for key, each in self.tiers.items() if key != name}
        primary = "" if tier is None and self.primary == name else self.primary
        return self.model_copy(
            update={"tiers": others | ({name: tier} if tier else {}), "primary": primary}
        )


def pool_of(volume: Mapping[str, Any]) -> str:
    """Return the pool of a volume, as Cinder shows that to an admin."""
    backend = str(volume.get("os-vol-host-attr:host") or "").partition("@")[2].partition("#")[0]
    return backend if backend.startswith(tuple(PREFIXES.values())) else DEFAULT_POOL


def kind_of(image: str) -> str:
    """Return the kind of tier that holds a pool, or an image named POOL/IMAGE."""
    return next((kind for kind, prefix in PREFIXES.items() if image.startswith(prefix)), CEPH)


def type_name(tier: str, *, encrypted: bool = False) -> str:
    """Return a tier's volume type."""
    return tier + ENCRYPTED if encrypted else DEFAULT_TYPE if tier == STANDARD else tier


def tier_name(volume_type: str) -> str:
    """Return a volume type's tier."""
    return STANDARD if volume_type == DEFAULT_TYPE else volume_type.removesuffix(ENCRYPTED)


def parse(entry: KvEntry | None) -> Tiers:
    """Parse the record's key. Raises `ValueError`."""
    return Tiers.model_validate_json(entry.value) if entry else Tiers()


def read(consul: Consul) -> Tiers:
    """Read the record."""
    return parse(consul.kv.get(TIERS_KEY))


def of_view(view: ClusterView) -> Tiers:
    """Return a view's record."""
    return Tiers.model_validate(view.storage.get("tiers", {}))


def change(records: ClusterRecords, changed: Callable[[Tiers], Tiers]) -> None:
    """Update the record."""
    records.change(TIERS_KEY, lambda entry: changed(parse(entry)).model_dump_json())
