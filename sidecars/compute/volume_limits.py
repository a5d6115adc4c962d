"""Applies a flavor's disk limits to volumes too. Nova applies them only to its own disks."""

from __future__ import annotations

from typing import Any

LIMITS = "disk_total_iops_sec", "disk_total_bytes_sec"


def limit_volumes(driver: Any) -> None:
    """Patch `LibvirtDriver`. A volume whose type has limits keeps those."""
    configure = driver._get_volume_config

    def limited(self: Any, instance: Any, connection: Any, disk: Any) -> Any:
        made = configure(self, instance, connection, disk)
        for name in () if connection.get("data", {}).get("qos_specs") else LIMITS:
            if value := instance.flavor.extra_specs.get(f"quota:{name}"):
                setattr(made, name, value)
        return made

    driver._get_volume_config = limited


def install() -> None:
    """Patch Nova. Call this before nova-compute starts."""
    from nova.virt.libvirt.driver import LibvirtDriver

    limit_volumes(LibvirtDriver)
