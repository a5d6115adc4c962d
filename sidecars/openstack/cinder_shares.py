"""A Cinder driver whose volumes are CephFS subvolumes. The robot exports them by NFS."""

from __future__ import annotations

import json
import time
from typing import Any

import rados
from cinder import exception
from cinder.volume import driver
from eventlet import tpool
from oslo_config import cfg

from sidecars.runtime.waiting import becomes_true

FILE_SYSTEM, POOL, GIB = "shares", "shares.data", 2**30
CONSENT = "delete"
CALL_SECONDS, STATS_SECONDS, CLONE_SECONDS = 120, 30.0, 7 * 86400.0


class Driver(driver.BaseVD):  # type: ignore[misc]
    """The back end of all shares."""

    SUPPORTS_ACTIVE_ACTIVE = True
    _due = 0.0

    def check_for_setup_error(self) -> None:
        self.configuration.append_config_values([cfg.StrOpt("shares_key", secret=True)])

    def _ask(self, prefix: str, **args: object) -> Any:
        limits = dict.fromkeys(("client_mount_timeout", "rados_mon_op_timeout"), str(CALL_SECONDS))
        conf = {"key": self.configuration.shares_key, "keyring": "/dev/null", **limits}
        command = json.dumps({"prefix": prefix, "format": "json", **args})

        def call() -> Any:
            with rados.Rados("shares", conffile="/etc/ceph/ceph.conf", conf=conf) as ceph:
                return (ceph.mon_command if prefix == "df" else ceph.mgr_command)(command, b"")

        code, output, error = tpool.execute(call)
        if code:
            raise exception.VolumeBackendAPIException(data=f"{prefix}: {error or code}")
        return json.loads(output or "null")

    def _subvolume(self, verb: str, name: str, **args: object) -> None:
        self._ask(f"fs subvolume {verb}", vol_name=FILE_SYSTEM, sub_name=name, **args)

    def _update_volume_stats(self) -> None:
        if time.monotonic() >= self._due:
            (pool,) = (each["stats"] for each in self._ask("df")["pools"] if each["name"] == POOL)
            self._due = time.monotonic() + STATS_SECONDS
            self._stats = {
                "volume_backend_name": self.configuration.volume_backend_name,
                "vendor_name": "Bob",
                "driver_version": "1",
                "storage_protocol": "cephfs",
                "total_capacity_gb": (pool["max_avail"] + pool["stored"]) / GIB,
                "free_capacity_gb": pool["max_avail"] / GIB,
                "thin_provisioning_support": True,
                "max_over_subscription_ratio": 20,
            }

    def create_volume(self, volume: Any) -> None:
        self._subvolume(
            "create", volume.id, size=volume.size * GIB, mode="777", namespace_isolated=True
        )

    def extend_volume(self, volume: Any, new_size: int) -> None:
        self._subvolume("resize", volume.id, new_size=str(new_size * GIB))

    def delete_volume(self, volume: Any) -> None:
        """Delete only a marked share: to a cleanup script, each looks like an unused volume."""
        if volume.launched_at and volume.metadata.get(CONSENT) != "yes":
            raise exception.VolumeIsBusy(volume_name=volume.id)
        self._subvolume("rm", volume.id, force=True)

    def create_snapshot(self, snapshot: Any) -> None:
        self._subvolume("snapshot create", snapshot.volume_id, snap_name=snapshot.id)

    def delete_snapshot(self, snapshot: Any) -> None:
        self._subvolume("snapshot rm", snapshot.volume_id, snap_name=snapshot.id, force=True)

    def create_volume_from_snapshot(self, volume: Any, snapshot: Any) -> None:
        source = snapshot.volume_id
        self._subvolume("snapshot clone", source, snap_name=snapshot.id, target_sub_name=volume.id)

        def progress() -> str:
            found = self._ask("fs clone status", vol_name=FILE_SYSTEM, clone_name=volume.id)
            return str(found["status"]["state"])

        becomes_true(lambda: progress() not in ("pending", "in-progress"), CLONE_SECONDS, 2)
        if (state := progress()) != "complete":
            raise exception.VolumeBackendAPIException(data=f"the copy is {state}")
        self.extend_volume(volume, volume.size)

    def initialize_connection(self, volume: Any, connector: Any) -> None:
        raise exception.InvalidVolume(reason="a share is mounted by NFS: see bob share ls")

    def _nothing(self, *args: object, **more: object) -> None:
        pass

    ensure_export = create_export = remove_export = terminate_connection = _nothing
