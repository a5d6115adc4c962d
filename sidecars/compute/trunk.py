"""VLAN filters for a tagged mgmt network, on a host VLAN interface or a dedicated VM NIC.

Inside the switch mgmt is always untagged, so hosts with different layouts share one flat network.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from sidecars.compute.tc import ANY, TO, Filter, match, mirred, rule

Link = Mapping[str, Any]
"""An entry of `ip -details -json address`."""
TAGGED = "802.1q"
LAST_VLAN = 4094


def is_vlan(link: Link) -> bool:
    """Return whether the link is a VLAN interface."""
    return bool(link.get("linkinfo", {}).get("info_kind") == "vlan")


def parent_of(links: Sequence[Link], nic: str) -> Link | None:
    """Find the trunk below a VLAN interface. None for other NICs, and for stacked VLANs."""
    by_name = {link["ifname"]: link for link in links}
    own = by_name.get(nic, {})
    if not is_vlan(own) or own["linkinfo"]["info_data"].get("protocol") == "802.1ad":
        return None
    parent = by_name.get(own.get("link"))
    return None if parent is None or is_vlan(parent) else parent


def vlans_on(links: Sequence[Link], nic: str) -> list[int]:
    """Return the ids of the host's own VLAN interfaces on a NIC."""
    above = (link for link in links if is_vlan(link) and link.get("link") == nic)
    return sorted(link["linkinfo"]["info_data"]["id"] for link in above)


def shared(parent: Link, own_vlans: Sequence[int], vms: str, wire: str) -> list[Filter]:
    """Build the filters that pass tagged frames between a trunk and `wire`.

    Only frames for the MAC prefix `vms` are diverted from the host, so a VLAN added to the host
    later works immediately. Each VLAN's filter uses the VLAN id as its priority, which lets the
    drift check detect a new one.
    """
    nic = parent["ifname"]
    others = (
        [*match(TO, parent["address"]), "flowid", "1:1"],
        [*match(TO, vms), *mirred("egress", "redirect", wire)],
        [*ANY, *mirred("egress", "mirror", wire)],
    )
    return [
        *(
            rule(nic, "ingress", TAGGED, vlan, "flower", "vlan_id", str(vlan), "action", "pass")
            for vlan in own_vlans
        ),
        *(
            rule(nic, "ingress", TAGGED, priority, "u32", *rest)
            for priority, rest in enumerate(others, start=LAST_VLAN + 1)
        ),
        rule(wire, "ingress", TAGGED, 1, "u32", *ANY, *mirred("egress", "redirect", nic)),
    ]


def dedicated(nic: str, vlan: int) -> list[Filter]:
    """Build the filters that tag mgmt on the VMs' own NIC, and drop its native VLAN."""
    ident, anything = str(vlan), ("u32", *ANY, "action")
    return [
        rule(nic, "ingress", TAGGED, 1, "flower", "vlan_id", ident, "action", "vlan", "pop"),
        rule(nic, "ingress", TAGGED, 2, *anything, "pass"),
        rule(nic, "ingress", "all", 3, *anything, "drop"),
        rule(nic, "egress", TAGGED, 1, *anything, "pass"),
        rule(nic, "egress", "all", 2, *anything, "vlan", "push", "id", ident),
    ]
