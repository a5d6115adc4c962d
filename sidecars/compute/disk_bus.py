"""Attaches volumes by SATA to a VM that boots by SATA.

Nova would infer SCSI from the name sdX, and add an LSI controller that Windows has no driver for.
"""

from __future__ import annotations

from typing import Any


def keep_sata(manager: Any) -> None:
    """Patch `ComputeManager` to set a new volume's bus just before Nova saves the mapping."""
    name_device = manager._get_device_name_for_instance

    def naming(self: Any, instance: Any, mappings: Any, new: Any) -> Any:
        if not new.disk_bus and instance.image_meta.properties.get("hw_disk_bus") == "sata":
            new.disk_bus = "sata"
        return name_device(self, instance, mappings, new)

    manager._get_device_name_for_instance = naming


def install() -> None:
    """Patch Nova. Call this before nova-compute starts."""
    from nova.compute.manager import ComputeManager

    keep_sata(ComputeManager)
