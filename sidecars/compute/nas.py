"""Patches Nova for volumes and root disks on an attached NFS export."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from sidecars.runtime.nas import MOUNTS
from sidecars.runtime.waiting import becomes_true

MOUNT_SECONDS = 120.0


def await_mount(file: Path) -> None:
    """Wait for a file's export, which the agent mounts some time after a boot."""
    place, table = MOUNTS / file.relative_to(MOUNTS).parts[0], Path("/proc/self/mountinfo")
    if not becomes_true(
        lambda: f" {place} " in table.read_text(errors="replace"), MOUNT_SECONDS, 1
    ):
        raise OSError(f"{place} is not mounted: see bob doctor")


def attach_files(driver: Any) -> None:
    """Attach a local volume on an export as a file, not as a block device."""
    configure = driver.get_config

    def get_config(self: Any, connection: Any, disk: Any) -> Any:
        config = configure(self, connection, disk)
        if Path(config.source_path).is_relative_to(MOUNTS):
            await_mount(Path(config.source_path))
            config.source_type = "file"
        return config

    driver.get_config = get_config
    driver.extend_volume = lambda self, connection, instance, size: size


def pause_on_errors(disk: Any) -> None:
    """Make a failed write pause the VM, so that its guest loses nothing. Its host resumes it."""
    render = disk.format_dom

    def format_dom(self: Any) -> Any:
        element = render(self)
        is_file = self.source_type == "file" and Path(self.source_path or "").is_relative_to(MOUNTS)
        if is_file and (driver := element.find("driver")) is not None:
            driver.set("error_policy", "stop")
        return element

    disk.format_dom = format_dom


def trust_sharing(driver: Any, conf: Any) -> None:
    """Replace Nova's probes for shared storage. After a wrong "no", it would delete disks."""

    def answer(name: str, result: object) -> None:
        probe = getattr(driver, name)

        def known(*args: object, **more: object) -> object:
            return (
                result if Path(conf.instances_path).is_relative_to(MOUNTS) else probe(*args, **more)
            )

        setattr(driver, name, known)

    answer("check_instance_shared_storage_local", None)  # without a test file, Nova assumes yes
    for name in ("_is_path_shared_with", "_check_shared_storage_test_file", "instance_on_disk"):
        answer(name, True)


def install() -> None:
    """Apply the patches."""
    from nova.conf import CONF
    from nova.virt.libvirt.config import LibvirtConfigGuestDisk
    from nova.virt.libvirt.driver import LibvirtDriver
    from nova.virt.libvirt.volume.volume import LibvirtVolumeDriver

    attach_files(LibvirtVolumeDriver)
    pause_on_errors(LibvirtConfigGuestDisk)
    trust_sharing(LibvirtDriver, CONF)
