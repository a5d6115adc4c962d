"""Lets the host reach local VMs whose MAC address lacks Bob's prefix, such as imported VMs.

wire.py mirrors the host's outgoing frames to the switch based on that prefix. Any other address
gets its own tc filter while its VM is here. The address is read from the tap, to which libvirt
gives the guest's address with a different first byte.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from sidecars.compute.units import MACS
from sidecars.compute.uplink import NICS, UPLINK
from sidecars.runtime.process import run

WIRE, PRIORITY = "bob-wire", "100"


def endings(nics: Path = NICS) -> frozenset[str]:
    """Return the last four bytes, in hex, of each VM MAC address that lacks Bob's prefix."""
    found = set()
    for tap in nics.glob("tap*"):
        with suppress(OSError):  # its VM has just stopped
            address = (tap / "address").read_text().strip()
            if (tap / "tun_flags").exists() and not address[2:].startswith(MACS[2:]):
                found.add(address.replace(":", "")[4:])
    return frozenset(found)


def mirror(nic: str, wanted: frozenset[str]) -> None:
    """Replace the filters that mirror the host's frames for these addresses to the switch."""
    own = (NICS / nic / "address").read_text().strip().replace(":", "")
    place = ("dev", nic, "egress", "protocol", "all", "prio", PRIORITY)
    run("tc", "filter", "del", *place, check=False)
    for ending in wanted:
        run(
            "tc", "filter", "add", *place, "u32",
            "match", "u32", f"0x{ending}", "0xffffffff", "at", "-12",
            "match", "u32", f"0x{own[:8]}", "0xffffffff", "at", "-8",
            "action", "mirred", "egress", "mirror", "dev", WIRE,
        )  # fmt: skip


class Filters:
    """Maintains the filters. Runs tc only if the VMs have changed or wire.py has run again."""

    def __init__(self) -> None:
        self._applied: object = None

    def reconcile(self) -> None:
        """Update the filters if needed. Raises `OSError`."""
        if UPLINK.exists() and (state := (endings(), UPLINK.stat().st_mtime_ns)) != self._applied:
            mirror(UPLINK.read_text(), state[0])
            self._applied = state
