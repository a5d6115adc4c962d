"""Lets Nova work with disks that Bob has backed up or restored.

The snapshot of the last backup would keep Nova from deleting a disk, and a rebuild would then
silently boot the old one. A restored disk has no parent from which Nova could learn Glance's pool.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any

SNAPSHOT = "backup.bob-"


def remove_snapshots_with_disks(driver: Any, missing: type[Exception]) -> None:
    """Patch `RBDDriver` to delete a disk's backup snapshots along with the disk.

    `missing` is the exception for an image or snapshot that a backup has just removed.
    """
    destroy, remove = driver._destroy_volume, driver.remove_image

    def clear(self: Any, image: str) -> None:
        from nova.storage.rbd_utils import RBDVolumeProxy

        with suppress(missing), RBDVolumeProxy(self, image) as opened:
            for name in [each["name"] for each in opened.list_snaps()]:
                with suppress(missing):
                    if name.startswith(SNAPSHOT):
                        opened.remove_snap(name)

    def destroying(self: Any, client: Any, image: str, *rest: Any, **options: Any) -> None:
        clear(self, image)
        destroy(self, client, image, *rest, **options)

    def removing(self: Any, image: str) -> None:
        clear(self, image)
        remove(self, image)

    driver._destroy_volume, driver.remove_image = destroying, removing


def install() -> None:
    """Patch Nova. Call this before nova-compute starts."""
    from nova.storage import rbd_utils
    from nova.virt.libvirt.imagebackend import Rbd

    remove_snapshots_with_disks(rbd_utils.RBDDriver, rbd_utils.rbd.ImageNotFound)
    Rbd._get_parent_pool = lambda *_: "images"
