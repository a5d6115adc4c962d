"""Discovers which switches each network is attached to, using LLDP (IEEE 802.1AB)."""

from __future__ import annotations

import socket
import struct
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

NICS = Path("/sys/class/net")
PROTOCOL = 0x88CC
LISTENERS = bytes.fromhex("0180c200000e")  # LLDP's multicast address, which is never forwarded
SOL_PACKET, PACKET_ADD_MEMBERSHIP, PACKET_MR_MULTICAST = 263, 1, 0
MEMBERSHIP = struct.Struct("=iHH8s")  # index of the NIC, type, length, address
HEAD = 14  # length of an Ethernet header
CHASSIS, NAME = 1, 5
FORGET_SECONDS = 300.0  # switches advertise every 30 s


class Ears:
    """A passive LLDP listener, which costs nothing until a frame arrives."""

    def __init__(self, now: Callable[[], float] = time.monotonic) -> None:
        self._now = now
        self._socket: socket.socket | None = None
        self._asked: set[str] = set()
        self._heard: dict[str, tuple[float, str]] = {}

    def hear(self, nics: Mapping[str, str]) -> Mapping[str, frozenset[str]]:
        """Return the switches that recently advertised on each network's NIC."""
        cables = {network: frozenset(carriers(nic)) for network, nic in nics.items()}
        now = self._now()
        try:
            self._listen(frozenset[str]().union(*cables.values()))
            self._heard |= {nic: (now, switch) for nic, switch in self._news()}
        except OSError:  # cannot listen: treat as no advertisements
            return {}
        return {
            network: frozenset(
                switch
                for nic, (moment, switch) in self._heard.items()
                if nic in own and now - moment <= FORGET_SECONDS
            )
            for network, own in cables.items()
        }

    def _listen(self, nics: frozenset[str]) -> None:
        if self._socket is None:
            kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
            self._socket = socket.socket(socket.AF_PACKET, kind, socket.htons(PROTOCOL))
        for nic in nics - self._asked:
            group = (socket.if_nametoindex(nic), PACKET_MR_MULTICAST, len(LISTENERS), LISTENERS)
            self._socket.setsockopt(SOL_PACKET, PACKET_ADD_MEMBERSHIP, MEMBERSHIP.pack(*group))
            self._asked.add(nic)

    def _news(self) -> Iterator[tuple[str, str]]:
        assert self._socket is not None  # noqa: S101 - `_listen` has made it
        while True:
            try:
                frame, (nic, *_) = self._socket.recvfrom(2048)
            except BlockingIOError:
                return
            if switch := speaker(frame[HEAD:]):
                yield nic, switch


def carriers(nic: str) -> Iterator[str]:
    """Yield the physical NICs underlying this one, which may be a VLAN, bond or bridge."""
    below = [path.name.removeprefix("lower_") for path in (NICS / nic).glob("lower_*")]
    if not below:
        yield nic
    for one in below:
        yield from carriers(one)


def speaker(message: bytes) -> str:
    """Return an LLDP message's system name, else its chassis id, or "" if it has neither."""
    found: dict[int, bytes] = {}
    while len(message) >= 2:
        head = int.from_bytes(message[:2], "big")
        kind, length = head >> 9, head & 0x1FF
        found.setdefault(kind, message[2 : 2 + length])
        message = message[2 + length :]
    # The chassis id's first byte is its subtype.
    name, number = found.get(NAME, b"").decode(errors="replace"), found.get(CHASSIS, b"")[1:].hex()
    return "".join(letter for letter in name if letter.isprintable()).strip() or number
