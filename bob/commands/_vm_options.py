"""Options shared by the VM commands, and helpers that convert their values."""

from __future__ import annotations

import enum
import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from bob import console

if TYPE_CHECKING:
    from bob.diskimages.hardware import Choices
    from bob.vms.ssh_key import Key

MAX_UNPACKED = "128GB"

Firmware = enum.StrEnum("Firmware", ["bios", "uefi"])
Bus = enum.StrEnum("Bus", ["virtio", "scsi", "sata", "ide"])

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The VM's name or id.")]
NamesArgument = Annotated[list[str], typer.Argument(metavar="NAME…", help="Names or ids.")]
CoresOption = Annotated[int | None, typer.Option(min=1, max=512, help="The number of vCPUs.")]
MemoryOption = Annotated[
    str | None, typer.Option(metavar="SIZE", help="Memory, like 4GB or 512MB.")
]
DiskOption = Annotated[str | None, typer.Option(metavar="SIZE", help="The root disk, like 20GB.")]
KeyOption = Annotated[
    Path | None,
    typer.Option(metavar="FILE", help="An SSH key. Default: yours in ~/.ssh, created if missing."),
]
IdentityOption = Annotated[
    Path | None, typer.Option(metavar="FILE", help="The private key. Default: that of the launch.")
]
UserDataOption = Annotated[
    Path | None, typer.Option(metavar="FILE", help="A script or #cloud-config for the first boot.")
]
OpenOption = Annotated[
    list[str] | None, typer.Option("--open", metavar="PORT", help="TCP ports to open, like 80,443.")
]
NetworkOption = Annotated[
    str, typer.Option(metavar="NAME", help="The network. Default: the inventory's or project's.")
]
NoWaitOption = Annotated[bool, typer.Option("--no-wait", help="Do not wait for the guest to boot.")]
FirmwareOption = Annotated[Firmware | None, typer.Option(help="Default: detected from the disk.")]
SecureBootOption = Annotated[bool, typer.Option("--secure-boot", help="UEFI with Secure Boot.")]
TpmOption = Annotated[bool, typer.Option("--tpm", help="Add a TPM 2.0.")]
BusOption = Annotated[Bus | None, typer.Option(help="The disk bus. Default: by the guest OS.")]
UnpackedOption = Annotated[
    str, typer.Option(metavar="SIZE", help="Refuse an archive that unpacks to more.")
]
SumOption = Annotated[
    str,
    typer.Option("--sum", metavar="SUM", help="The SHA-256 or SHA-512 sum, as HEX or sha256:HEX."),
]


def choices(firmware: str | None, secure_boot: bool, tpm: bool, bus: str | None) -> Choices:
    """Combine the virtual hardware options into `Choices`."""
    from bob.diskimages.hardware import Choices

    return Choices(str(firmware or ""), secure_boot, tpm, str(bus or ""))


def ssh_key(file: Path | None) -> Key:
    """Return the SSH key given by `--key`, or the user's default key, created if missing."""
    from bob.vms.ssh_key import own_key

    return own_key(file, Path.home(), lambda text: console.err.print(text, markup=False))


def remote_command(words: Sequence[str]) -> str:
    """Build the guest's command line. Several words are quoted; a single one is shell code."""
    return words[0] if len(words) == 1 else shlex.join(words)
