"""Keeps a VM's UEFI variables and TPM state when it is started or reset.

Nova undefines the domain for that, and libvirt would delete both with it.
"""

from __future__ import annotations

from typing import Any

MANAGED_SAVE, KEEP_NVRAM, KEEP_TPM = 1, 8, 64  # libvirt's virDomainUndefineFlagsValues


def keep_over_restarts(driver: Any, guest: Any) -> None:
    """Patch the classes `LibvirtDriver` and `Guest`."""
    reboot, undefine, restarting = driver._hard_reboot, guest.delete_configuration, set[str]()

    def rebooting(self: Any, context: Any, instance: Any, *rest: Any, **options: Any) -> Any:
        restarting.add(instance.uuid)
        try:
            return reboot(self, context, instance, *rest, **options)
        finally:
            restarting.discard(instance.uuid)

    def undefining(self: Any, *rest: Any, **options: Any) -> None:
        if self.uuid in restarting:
            self._domain.undefineFlags(MANAGED_SAVE | KEEP_NVRAM | KEEP_TPM)
        else:
            undefine(self, *rest, **options)

    driver._hard_reboot, guest.delete_configuration = rebooting, undefining


def install() -> None:
    """Patch Nova. Call this before nova-compute starts."""
    from nova.virt.libvirt.driver import LibvirtDriver
    from nova.virt.libvirt.guest import Guest

    keep_over_restarts(LibvirtDriver, Guest)
