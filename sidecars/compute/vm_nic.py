"""Checks that a NIC can be dedicated to VMs: the host loses all its own traffic on that NIC."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any

CURE = "remove vm_nic from the inventory: VMs then share that NIC and its VLANs with the host"


def conflict(nic: str, addresses: Mapping[str, str], stacked: Collection[tuple[str, str]]) -> str:
    """Describe the node address that `nic` has or carries; "" if there is none.

    `addresses` maps node addresses to their NICs. `stacked` has pairs of a VLAN, bond or bridge and
    a NIC below it.
    """
    carried = {nic}
    while above := {upper for upper, lower in stacked if lower in carried} - carried:
        carried |= above
    for address, owner in addresses.items():
        if owner in carried:
            return f"vm_nic {nic} carries the node's address {address} (on {owner})"
    return ""


def conflict_in(links: Sequence[Mapping[str, Any]], nic: str, addresses: Collection[str]) -> str:
    """Like `conflict`, from the output of `ip -details -json address`."""
    owners: dict[str, str] = {}
    stacked = []
    for link in links:
        name, own = link["ifname"], (each.get("local") for each in link.get("addr_info", ()))
        owners |= {address: name for address in own if address in addresses}
        if link.get("master"):
            stacked.append((link["master"], name))
        if link.get("link") and link.get("linkinfo", {}).get("info_kind") != "veth":
            stacked.append((name, link["link"]))
    return conflict(nic, owners, stacked)
