"""Hosts as `look` reports them."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import IPv4Address, IPv4Interface
from typing import Any

from bob.discovery.hardware import Hardware, Nic
from bob.discovery.targets import Target
from bob.storage.disks import Disk

TB = 10**12


def nic(name: str, *addresses: str, **changes: Any) -> Nic:
    made = Nic(name, "real", False, True, 1000, tuple(map(IPv4Interface, addresses)))
    return replace(made, **changes)


def disk(name: str = "nvme1n1", size: int = 2 * TB, state: str = "empty") -> Disk:
    return Disk(f"/dev/{name}", f"/dev/disk/by-id/{name}-serial", size, state)


def host(number: int, *more: Nic, **changes: Any) -> tuple[Target, Hardware]:
    """10.0.0.1N, with its address on eno1, and whatever else it has."""
    address = f"10.0.0.{10 + number}"
    found = Hardware(
        hostname=f"db{number}",
        machine=f"{number:032x}",
        claim="",
        cores=16,
        memory=67_000_000_000,
        watchdog=True,
        disks=(disk(),),
        nics=(nic("eno1", f"{address}/24"), *more),
        neighbours=frozenset({IPv4Address("10.0.0.1")}),
    )
    return Target(f"root@{address}", IPv4Address(address)), replace(found, **changes)
