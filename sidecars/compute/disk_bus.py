"""Attaches volumes by SATA to a VM that boots by SATA.

Nova would infer SCSI from the name sdX, and add an LSI controller that Windows has no driver for.
"""

from __future__ import annotations

from typing import Any


def keep_sata(driver: Any) -> None:
    """Patches the class `LibvirtDriver`. Nova stores the mapping right after this call."""
    name_device = driver.get_device_name_for_instance

    def naming(self: Any, instance: Any, mappings: Any, new: Any) -> Any:
        if not new.disk_bus and instance.image_meta.properties.get("hw_disk_bus") == "sata":
            new.disk_bus = "sata"
        return name_device(self, instance, mappings, new)

    driver.get_device_name_for_instance = naming


def install() -> None:
    """Call it before nova-compute starts."""
    from nova.virt.libvirt.driver import LibvirtDriver

    keep_sata(LibvirtDriver)
