"""A VM or an image from elsewhere, whatever described it."""

from __future__ import annotations

from dataclasses import dataclass, field

from bob.diskimages.boot import Boot
from bob.diskimages.disk import Disk


@dataclass(frozen=True)
class Appliance:
    """What its source does not say is 0 or empty.

    `disks` start with the boot disk; a number is an empty disk of so many GiB. `memory` is in MiB.
    `macs` has one item for each NIC. `system` describes the guest OS, and `controller` is the kind
    of the first disk's, `nic` the model of the first NIC. `boot` is what the boot disk shows.
    `notes` are warnings about what the source has and the import lacks. `bus` is the one that it
    had in the cloud that has exported it.
    """

    name: str
    disks: tuple[Disk | int, ...]
    cores: int = 0
    memory: int = 0
    macs: tuple[str, ...] = ()
    system: str = ""
    controller: str = ""
    firmware: str = ""
    secure_boot: bool = False
    tpm: bool = False
    boot: Boot = field(default_factory=Boot)
    nic: str = ""
    notes: tuple[str, ...] = ()
    bus: str = ""

    @property
    def root(self) -> Disk:
        """The boot disk."""
        return next(each for each in self.disks if isinstance(each, Disk))
