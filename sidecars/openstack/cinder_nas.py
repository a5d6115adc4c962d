"""Cinder's NFS driver for raw files on an export that the host has mounted.

It needs no privileges. It keeps no state besides the files, and locks through the database.
"""

from __future__ import annotations

import os
import shutil
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from cinder.volume import volume_utils
from cinder.volume.drivers.nfs import NfsDriver
from eventlet import tpool

from sidecars.runtime import nas

STATS_SECONDS = 30.0  # each report reads the size of every volume


class Driver(NfsDriver):  # type: ignore[misc]
    """The back end of one export. It never probes a file's format, which its guest controls."""

    SUPPORTS_ACTIVE_ACTIVE = True
    _due = 0.0

    def do_setup(self, context: Any) -> None:
        """Succeed even while the export is down, so that the back end recovers with it."""
        self._execute_as_root = self._supports_encryption = False
        self._ensure_shares_mounted()

    def secure_file_operations_enabled(self) -> bool:
        return True

    def _get_mount_point_for_share(self, share: str) -> str:
        return str(nas.home(self.configuration.nas_host) / nas.VOLUMES)

    def _ensure_share_mounted(self, share: str) -> None:
        tpool.execute(os.stat, self._get_mount_point_for_share(share))

    def _get_capacity_info(self, share: str) -> Any:
        """Return the total, free and provisioned bytes. A thread waits if the export hangs."""

        def measure(place: Path) -> tuple[int, int, int]:
            space, provisioned = shutil.disk_usage(place), 0
            for each in place.iterdir():
                with suppress(FileNotFoundError):
                    provisioned += each.stat().st_size
            return space.total, space.free, provisioned

        return tpool.execute(measure, Path(self._get_mount_point_for_share(share)))

    def _get_provisioned_capacity(self) -> float:
        return float(sum(self._get_capacity_info(e)[2] for e in self._mounted_shares)) / 2**30

    def _set_rw_permissions(self, path: str) -> None:
        """Keep access after libvirt has changed the owner. The directory shuts others out."""
        self._set_rw_permissions_for_all(path)

    def _update_volume_stats(self) -> None:
        if time.monotonic() >= self._due:
            super()._update_volume_stats()
            self._stats["backend_state"] = "up" if self._mounted_shares else "down"
            self._due = time.monotonic() + STATS_SECONDS * bool(self._mounted_shares)

    def initialize_connection(self, volume: Any, connector: Any) -> dict[str, Any]:
        data = {"device_path": self.local_path(volume), "discard": True}
        return {"driver_volume_type": "local", "data": data}

    def delete_volume(self, volume: Any) -> None:
        self._ensure_share_mounted("")
        self._delete(self.local_path(volume))

    def extend_volume(self, volume: Any, new_size: int) -> None:
        """Grow the file. Nova then tells a running guest."""
        self._ensure_share_mounted("")
        self._execute("truncate", "--no-create", f"--size=>{new_size}G", self.local_path(volume))

    def create_cloned_volume(self, volume: Any, src_vref: Any) -> dict[str, str]:
        self._validate_state(src_vref.status, ["available"], obj_description="source volume")
        self._execute("cp", "--sparse=always", self.local_path(src_vref), self.local_path(volume))
        self._set_rw_permissions(self.local_path(volume))
        self.extend_volume(volume, volume.size)
        return {"provider_location": src_vref.provider_location}

    def copy_volume_to_image(self, context: Any, volume: Any, service: Any, image: Any) -> None:
        path = self.local_path(volume)
        volume_utils.upload_volume(context, service, image, path, volume, run_as_root=False)

    def delete_snapshot(self, snapshot: Any) -> None:
        """Let Cinder forget a snapshot that this back end has refused."""
