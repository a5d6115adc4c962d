"""A Nova libvirt driver for hosts without KVM, which pauses VMs during live migration.

QEMU before 9.0 loses some of an emulated CPU's writes during live migration, which crashes the
guest. Without the live flag, libvirt pauses the VM first and resumes it on the destination. Nova
has no setting for this.

nova-compute loads this file from its own `nova.virt` package.
"""

from __future__ import annotations

from typing import Any

import libvirt
from nova.virt.libvirt.driver import LibvirtDriver

MENDED = (9, 0, 0)


class EmulatedDriver(LibvirtDriver):  # type: ignore[misc]  # Nova is not installed here
    """Migrates emulated VMs safely on any QEMU version."""

    def _parse_migration_flags(self) -> None:
        super()._parse_migration_flags()
        if not self._host.has_min_version(hv_ver=MENDED):
            self._live_migration_flags &= ~libvirt.VIR_MIGRATE_LIVE
            self._block_migration_flags &= ~libvirt.VIR_MIGRATE_LIVE

    def _set_features(self, guest: Any, *rest: Any) -> None:
        """Drop the Hyper-V features that Nova gives Windows guests, as they require KVM."""
        super()._set_features(guest, *rest)
        guest.features = [each for each in guest.features if each.root_name != "hyperv"]
