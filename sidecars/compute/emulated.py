"""Nova's driver for libvirt on a host that emulates processors: a VM stands still while it moves.

QEMU before 9.0 loses some of what an emulated processor writes during a move, and the system of the
VM crashes then. libvirt stops the VM first, and has it go on at the new host, if it is told that
the move is not a live one; Nova has no setting for this.

nova-compute finds this file in its own package `nova.virt`.
"""

from __future__ import annotations

from typing import Any

import libvirt
from nova.virt.libvirt.driver import LibvirtDriver

MENDED = (9, 0, 0)


class EmulatedDriver(LibvirtDriver):  # type: ignore[misc]  # Nova is not installed here
    """Moves VMs safely, whatever QEMU the host has."""

    def _parse_migration_flags(self) -> None:
        super()._parse_migration_flags()
        if not self._host.has_min_version(hv_ver=MENDED):
            self._live_migration_flags &= ~libvirt.VIR_MIGRATE_LIVE
            self._block_migration_flags &= ~libvirt.VIR_MIGRATE_LIVE

    def _set_features(self, guest: Any, *rest: Any) -> None:
        """Without KVM, QEMU refuses the Hyper-V features that Nova gives a Windows guest."""
        super()._set_features(guest, *rest)
        guest.features = [each for each in guest.features if each.root_name != "hyperv"]
