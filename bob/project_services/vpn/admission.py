"""Decides which devices a WireGuard gateway admits, and their addresses. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import replace
from ipaddress import IPv4Network

from bob.project_services.vpn.devices import Device
from sidecars.netns.wireguard import CLIENTS

OF_A_USER, OF_A_PROJECT = 10, 250
ADDRESSES = [str(IPv4Network(CLIENTS)[number + 1]) for number in range(OF_A_PROJECT)]


def admit(
    devices: Iterable[Device], peers: Mapping[str, str], members: Mapping[str, bool], gateway: str
) -> list[Device]:
    """Return each device with its address or an error. `peers` are those admitted so far.

    A user who is missing from `members` could not be checked: nothing changes for their devices.
    """
    ordered = sorted(devices, key=lambda each: (each.key not in peers, not each.address))
    reserved, keys, taken, counts = {e.address for e in ordered}, set(), set(), Counter[str]()
    found = []
    for each in ordered:
        if each.user not in members and each.key not in peers:
            continue
        free = (e for e in ADDRESSES if e not in taken and e not in reserved)
        address = peers.get(each.key) or each.address or next(free, "")
        errors = {
            "the user is no member of this project": not members.get(each.user, True),
            f"a user can have {OF_A_USER} devices in a project": counts[each.user] >= OF_A_USER,
            f"a project can have {OF_A_PROJECT} devices": not address,
            "its configuration is outdated: revoke it, and write a new one": (
                each.gateway not in ("", gateway)
                or each.key in keys
                or address in taken
                or address not in ADDRESSES
            ),
        }
        if error := next((text for text, applies in errors.items() if applies), ""):
            found.append(replace(each, error=error))
            continue
        keys.add(each.key)
        taken.add(address)
        counts[each.user] += 1
        found.append(replace(each, address=address, gateway=gateway, error=""))
    return found
