"""Lets a VM on Ceph live-migrate back to a host from which it was evacuated.

Nova leaves the VM's directory on that host, and the next migration to it fails.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

DISPOSABLE = ("console.log", "disk.info", "libvirt.xml")


def remove(directory: Path) -> None:
    """Delete a VM's directory, unless it holds anything that could be data."""
    if directory.is_dir():
        files = list(directory.iterdir())
        if all(each.name.startswith(DISPOSABLE) for each in files):
            for each in files:
                each.unlink()
            directory.rmdir()


def remove_before_migration(driver: Any, directory_of: Callable[[Any, Any], str]) -> None:
    """Patch the class `LibvirtDriver`."""
    prepare = driver.pre_live_migration

    def preparing(self: Any, context: Any, instance: Any, *rest: Any) -> Any:
        migration = rest[-1]
        if (
            migration
            and not migration.is_shared_instance_path
            and not self.instance_exists(instance)
        ):
            remove(Path(directory_of(instance, migration)))
        return prepare(self, context, instance, *rest)

    driver.pre_live_migration = preparing


def install() -> None:
    """Patch Nova. Call this before nova-compute starts."""
    from nova.virt.libvirt import utils
    from nova.virt.libvirt.driver import LibvirtDriver

    remove_before_migration(LibvirtDriver, utils.get_instance_path_at_destination)
