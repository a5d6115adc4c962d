"""Options that several commands for VMs share, and their values as people write them."""

from __future__ import annotations

import enum
import re
import shlex
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from bob import console
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.cloud.ssh_key import Key
    from bob.diskimages.hardware import Choices

SIZE = re.compile(r"([0-9]{1,9}(?:\.[0-9]{1,9})?) *(?:([MGT])i?B?)?", re.IGNORECASE)
MEBIBYTES = {"M": 1, "G": 2**10, "T": 2**20}
SURELY_MEGABYTES = 512
PORTS = 32  # each is a rule, and part of the security group's name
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
    str, typer.Option("--sum", metavar="SUM", help="The expected SHA-256 or SHA-512 checksum.")
]


def _mebibytes(text: str) -> float:
    found = SIZE.fullmatch(text.strip())
    size = float(found[1]) * MEBIBYTES[(found[2] or "G").upper()] if found else 0
    return size if size < 2**31 else 0


def parse_memory(text: str | None) -> int:
    """MiB of 2, 2GB or 512MB; 0 of None. Raises `UsageError`."""
    if text is None:
        return 0
    size = _mebibytes(text)
    if size < 64 or size % 1:
        raise UsageError(f"--memory {text!r} is not a size", cure="Write it like 4GB or 512MB.")
    if (number := text.strip()).isdecimal() and int(number) >= SURELY_MEGABYTES:
        raise UsageError(
            f"--memory {number} would be {number} GB. Did you mean {number}MB?",
            cure="Add the unit.",
        )
    return int(size)


def parse_disk(text: str | None, option: str = "--disk") -> int:
    """GiB of 20, 20GB or 1.5TB; 0 of None. Raises `UsageError`."""
    if text is None:
        return 0
    size = _mebibytes(text) / 1024
    if size < 1 or size % 1:
        raise UsageError(f"{option} {text!r} is not a size in whole GB", cure="Write it like 20GB.")
    return int(size)


def parse_limit(text: str) -> int:
    """The bytes of --max-unpacked."""
    return parse_disk(text, "--max-unpacked") << 30


def split(values: Iterable[str] | None) -> list[str]:
    """The items of an option that may be repeated, or have commas."""
    return [item.strip() for each in values or () for item in each.split(",") if item.strip()]


def parse_ports(values: Iterable[str] | None) -> tuple[int, ...]:
    """Of 80, 80/tcp and 8000-8005. Raises `UsageError`."""
    ports = set[int]()
    for word in " ".join(split(values)).split():
        found = re.fullmatch(r"([0-9]{1,5})(?:[-:]([0-9]{1,5}))?(?:/tcp)?", word.lower())
        first, last = (int(found[1]), int(found[2] or found[1])) if found else (0, 0)
        if not 0 < first <= last < 65536:
            raise UsageError(f"--open {word} is not a port", cure="TCP ports are 1 to 65535.")
        if last - first >= PORTS:
            raise UsageError(
                f"--open {word} has more than {PORTS} ports",
                cure="For wide ranges and UDP: openstack security group rule create",
            )
        ports.update(range(first, last + 1))
    return tuple(sorted(ports))


def choices(firmware: str | None, secure_boot: bool, tpm: bool, bus: str | None) -> Choices:
    """The four options for hardware."""
    from bob.diskimages.hardware import Choices

    return Choices(str(firmware or ""), secure_boot, tpm, str(bus or ""))


def ssh_key(file: Path | None) -> Key:
    """Of --key."""
    from bob.cloud.ssh_key import own_key

    return own_key(file, Path.home(), lambda text: console.err.print(text, markup=False))


def remote_command(words: Sequence[str]) -> str:
    """Several words stay as they are; a single one is a line for the guest's shell."""
    return words[0] if len(words) == 1 else shlex.join(words)
