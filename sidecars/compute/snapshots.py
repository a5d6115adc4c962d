"""Makes Nova's snapshots on Ceph consistent.

The guest agent freezes the file systems while the RBD snapshot is taken; Nova does that for local
disks only. For an image with the property `bob_snapshot`, the VM's volumes get a Cinder
snapshot within the same freeze, named after the image's id.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from typing import Any

from sidecars.compute import freezes

WITH_VOLUMES = "bob_snapshot"
VOLUME_SECONDS, LOOK_SECONDS = 60.0, 0.3

_around = ContextVar[Callable[[], AbstractContextManager[None]]]("around", default=nullcontext)


@contextmanager
def frozen(driver: Any, context: Any, instance: Any) -> Iterator[None]:
    """Freeze the guest's file systems. Without a working agent the snapshot is crash-consistent."""

    def attempt(call: Callable[..., None]) -> bool:
        try:
            call(context, instance, instance.image_meta)
        except Exception as error:  # whatever the guest does, the snapshot is worth having
            sys.stderr.write(f"{call.__name__} of {instance.uuid} skipped: {error}\n")
            return False
        return True

    left_frozen = instance.uuid in freezes.ages(freezes.DIRECTORY)
    with freezes.recorded(instance.uuid, freezes.DIRECTORY) as record:
        if has_agent := attempt(driver.unquiesce):  # Nova's driver has no ping
            attempt(driver.quiesce)
        try:
            yield
        finally:
            # Thaw even if the freeze timed out. bob-agent retries while the record exists.
            thawed = attempt(driver.unquiesce) if has_agent else not left_frozen
            if thawed:
                record.unlink()


def snapshot_volumes(cinder: Any, context: Any, volumes: list[str], name: str) -> None:
    """Snapshot the volumes and wait until Cinder has finished. Raises `OSError`."""
    end = time.monotonic() + VOLUME_SECONDS
    for made in [cinder.create_snapshot_force(context, each, name, "") for each in volumes]:
        while (status := cinder.get_snapshot(context, made["id"])["status"]) != "available":
            if status != "creating" or time.monotonic() > end:
                raise OSError(f"the snapshot of the volume {made['volume_id']} is {status}")
            time.sleep(LOOK_SECONDS)


def freeze_for_snapshots(driver: Any, rbd: Any) -> None:
    """Patch `LibvirtDriver` and `RBDDriver` to freeze the guest during the RBD snapshot."""
    snapshot, create_snap = driver.snapshot, rbd.create_snap

    def snapshotting(self: Any, context: Any, instance: Any, image_id: str, *rest: Any) -> None:
        mark = self._image_api.get(context, image_id)["properties"].get(WITH_VOLUMES)
        # After a rollback, snapshots from Horizon inherit the old value.
        wanted = mark and mark != instance.system_metadata.get(f"image_{WITH_VOLUMES}")
        disks = instance.get_bdms() if wanted else ()
        volumes = [
            each.volume_id for each in disks if each.volume_id and each.device_type != "cdrom"
        ]

        @contextmanager
        def around() -> Iterator[None]:
            _around.set(nullcontext)  # the next snapshot is that of the finished image
            with frozen(self, context, instance):
                # Volumes first, or an error here would leak Nova's own RBD snapshot.
                snapshot_volumes(self._volume_api, context, volumes, image_id)
                yield

        before = _around.set(around)
        try:
            snapshot(self, context, instance, image_id, *rest)
        finally:
            _around.reset(before)

    def creating(self: Any, *words: Any, **options: Any) -> None:
        with _around.get()():
            create_snap(self, *words, **options)

    driver.snapshot, rbd.create_snap = snapshotting, creating


def install() -> None:
    """Patch Nova. Call this before nova-compute starts."""
    from nova.storage.rbd_utils import RBDDriver
    from nova.virt.libvirt.driver import LibvirtDriver

    freeze_for_snapshots(LibvirtDriver, RBDDriver)
