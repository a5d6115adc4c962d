"""Renders the tiers as Cinder's configuration and volume types. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from bob.storage import files, tiers
from bob.storage.tiers import Tiers
from sidecars.openstack.cinder_start import BY_NAME
from sidecars.runtime import nas


@dataclass(frozen=True)
class VolumeType:
    """A type. Without a `backend`, its volumes go to the standard tier."""

    description: str
    backend: str = ""
    encrypted: bool = False


def backend_name(tier: str) -> str:
    """Return a tier's `volume_backend_name`."""
    return BY_NAME + tier


def items(known: Tiers, secrets: Mapping[str, Mapping[str, str]]) -> dict[str, dict[str, str]]:
    """Return the items of each service's Nomad variable. `secrets` has more options, by tier."""
    clustered, arrays = {}, {}
    for name, each in sorted(known.tiers.items()):
        label = tiers.STANDARD if name == known.primary else backend_name(name)
        section = {**secrets.get(name, {}), **_options(known, name), "volume_backend_name": label}
        if each.kind == tiers.ARRAY:
            arrays[known.pool(name)] = section
        elif not each.checking:
            clustered[known.pool(name)] = section
    home = {"nas": str(nas.home(known.primary)) if known.primary else ""}
    cinder = {"backends": files.ini(clustered), "arrays": files.ini(arrays)}
    return {"cinder": cinder, "glance": home, "compute": home}


def _options(known: Tiers, name: str) -> dict[str, str]:
    return {
        tiers.CEPH: {
            "volume_driver": "cinder.volume.drivers.rbd.RBDDriver",
            "rbd_pool": known.pool(name),
            "rbd_ceph_conf": "/etc/ceph/ceph.conf",
            "rbd_user": "nova",
        },
        tiers.NFS: {
            "volume_driver": "sidecars.openstack.cinder_nas.Driver",
            "nas_host": name,
            "nas_share_path": f"/{nas.VOLUMES}",
            "nfs_mount_point_base": str(nas.home(name)),
            "reserved_percentage": "5",
        },
        tiers.CEPHFS: {"volume_driver": "sidecars.openstack.cinder_shares.Driver"},
        tiers.ARRAY: {"backend_host": "arrays"},
    }[known.tiers[name].kind]


def types(known: Tiers) -> dict[str, VolumeType]:
    """Return the volume types by name."""
    found = {
        name: VolumeType(
            each.summary if each.kind != tiers.NFS else tiers.ON_NFS, backend_name(name)
        )
        for name, each in known.tiers.items()
        if name != known.primary
    }
    for name in (tiers.STANDARD, *known.of(tiers.CEPH)) if known.encryption else ():
        plain = found.get(name, VolumeType("Ceph"))
        twin = VolumeType(f"{plain.description}, LUKS", plain.backend, encrypted=True)
        found[tiers.type_name(name, encrypted=True)] = twin
    return found
