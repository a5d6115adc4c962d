"""Validates new tiers, and builds the requests that the CLI and the web console share."""

from __future__ import annotations

import configparser
import re

from bob.errors import UsageError
from bob.operations.record import Request
from bob.storage.placement import HDD, SSD
from bob.storage.tiers import ENCRYPTED, SHARE, STANDARD, Tier

PRESETS = {"fast": SSD, SSD: SSD, "bulk": HDD, HDD: HDD}
RESERVED = STANDARD, SHARE, "shares", "s3", "encryption"
EXPORT = re.compile(r"[A-Za-z0-9][A-Za-z0-9.-]{0,252}:/[A-Za-z0-9_./@+=-]{0,500}")
OPTION = re.compile(
    r"vers=4\.[12]|(port|nconnect|rsize|wsize)=[0-9]{1,7}|proto=(tcp|rdma)|xprtsec=m?tls"
)
LARGEST_SECTION = 4096


def add(name: str, tier: Tier) -> Request:
    """Return the request that adds a tier. Raises `UsageError` for a bad name."""
    if not re.fullmatch(r"[a-z][a-z0-9-]{0,23}", name):
        cure = "Use up to 24 lowercase letters, digits and -."
        raise UsageError(f"{name!r} is not a valid name", cure=cure)
    if name in RESERVED or name.endswith(ENCRYPTED):
        raise UsageError(f"the name {name} is reserved", cure="Choose another one.")
    return Request("add-tier", name, tier.model_dump(exclude_defaults=True))


def on_ceph(name: str, disks: str, *, erasure: bool) -> Request:
    """Add a pool on the `disks` ssd, hdd or any; by default, those that its name suggests."""
    if (disks := disks or PRESETS.get(name, "any")) not in (SSD, HDD, "any"):
        raise UsageError(f"{disks!r} is not a device class", cure="Use ssd, hdd or any.")
    return add(name, Tier(kind="ceph", device_class=disks.replace("any", ""), erasure=erasure))


def on_nfs(name: str, export: str, options: str) -> Request:
    """Attach an export."""
    if not EXPORT.fullmatch(export):
        cure = "Write it like 10.0.1.5:/export/cloud, without spaces."
        raise UsageError(f"{export[:100]!r} is not an NFS export", cure=cure)
    for each in filter(None, options.split(",")):
        if not OPTION.fullmatch(each):
            raise UsageError(
                f"the mount option {each[:40]!r} is not supported: VM disks need hard mounts and "
                "the locks of NFS 4.1",
                cure="Use vers=4.1, vers=4.2, port, nconnect, rsize, wsize, proto or xprtsec.",
            )
    return add(name, Tier(kind="nfs", export=re.sub("(?<!:)/+$", "", export), options=options))


def section(text: str) -> dict[str, str]:
    """Parse a Cinder driver's section. Errors never quote it, since it holds passwords."""
    cure = "Give one section of cinder.conf, from the array's manual."
    if len(text.encode()) > LARGEST_SECTION:
        raise UsageError(f"the driver section exceeds {LARGEST_SECTION} bytes", cure=cure)
    parser = configparser.RawConfigParser(default_section="")
    parser.optionxform = str  # type: ignore[assignment]
    try:
        parser.read_string(text)
    except configparser.Error as error:
        line = getattr(error, "lineno", None) or getattr(error, "errors", [[1]])[0][0]
        raise UsageError(f"line {line} of the driver section is invalid", cure=cure) from None
    if len(parser.sections()) != 1:
        raise UsageError(f"the file has {len(parser.sections())} sections", cure=cure)
    found = dict(parser[parser.sections()[0]])
    if not re.fullmatch(r"\w+(\.\w+)+", found.get("volume_driver", "")):
        raise UsageError("the section has no volume_driver", cure=cure)
    return {key: value.replace("\n", "\n  ") for key, value in found.items()}
