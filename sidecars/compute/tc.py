"""Builds and checks tc filters."""

from __future__ import annotations

from collections.abc import Sequence

from sidecars.runtime.process import run

Filter = list[str]
"""The arguments of `tc filter add`."""
TO, FROM = 14, 8  # bytes between a MAC address and the IP header
ANY = ["match", "u32", "0", "0"]
EVERYBODY = ["match", "u8", "0x01", "0x01", "at", f"-{TO}"]


def words(address: str) -> list[tuple[str, int]]:
    """Split a MAC address or prefix into 16-bit words, each with its offset."""
    plain = address.replace(":", "")
    return [(plain[at : at + 4], at // 2) for at in range(0, len(plain), 4)]


def match(place: int, address: str) -> list[str]:
    """Match a MAC address or prefix that begins `place` bytes before the IP header."""
    found: list[str] = []
    for word, at in words(address):
        found += ["match", f"u{4 * len(word)}", f"0x{word}", f"0x{'f' * len(word)}"]
        found += ["at", str(at - place)]
    return found


def mirred(way: str, what: str, device: str) -> list[str]:
    """Build the action that mirrors or redirects a frame to a device's ingress or egress."""
    return ["action", "mirred", way, what, "dev", device]


def rule(device: str, side: str, protocol: str, priority: int, *rest: str) -> Filter:
    """Build one filter. `rest` begins with its classifier."""
    return ["dev", device, side, "protocol", protocol, "prio", str(priority), *rest]


def replace(filters: Sequence[Filter]) -> None:
    """Make these the only filters of their devices."""
    for device in dict.fromkeys(each[1] for each in filters):
        clear(device)
        run("tc", "qdisc", "add", "dev", device, "clsact")
    for each in filters:
        run("tc", "filter", "add", *each)


def clear(device: str) -> None:
    """Remove all filters of a device, if it exists."""
    run("tc", "qdisc", "del", "dev", device, "clsact", check=False)


def drift(filters: Sequence[Filter]) -> str:
    """Describe the first filter that is missing or broken; "" if there is none."""
    for device, side in dict.fromkeys((each[1], each[2]) for each in filters):
        shown = run("tc", "filter", "show", "dev", device, side, check=False)
        for each in filters:
            if each[1:3] == [device, side] and f" pref {each[6]} {each[7]} " not in shown:
                return f"{device} has lost a tc filter"
        if "to device *" in shown:
            return f"a tc filter of {device} leads to a NIC that is gone"
    return ""
