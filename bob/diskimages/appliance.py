"""A format-independent description of a VM or image to import."""

from __future__ import annotations

from dataclasses import dataclass, field

from bob.diskimages.boot import Boot
from bob.diskimages.disk import Disk


@dataclass(frozen=True)
class Appliance:
    """A VM or image to import. Fields that the source does not specify are 0 or empty.

    - `disks` starts with the boot disk; an integer is an empty disk of that many GiB.
    - `memory` is in MiB.
    - `macs` has one entry per NIC, and `nic` is the first NIC's model.
    - `system` describes the guest OS.
    - `controller` is the type of the first disk's controller.
    - `boot` is the result of inspecting the boot disk.
    - `notes` warns about parts of the source that are not imported.
    - `bus` is the disk bus that the VM had in the cloud that exported it.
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
