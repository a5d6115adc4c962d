"""Broadcasts frames on each network and VLAN of this host, and listens for its peers' frames.

Raw frames need no IP address, so this also tests VLANs on which only VMs have one.
"""

from __future__ import annotations

import ctypes
import select
import socket
import struct
import time
from collections.abc import Collection, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass

PROBE, TAGGED, EVERY = 0x88B5, 0x8100, 0x0003  # the first is IEEE's EtherType for experiments
SMALL = 200  # bytes
SECONDS, LINGER_SECONDS, GAP_SECONDS = 20.0, 2.0, 0.5
ATTACH_FILTER, SOL_PACKET, AUXDATA = 26, 263, 8
AUXILIARY = struct.Struct("IIIHHHH")  # struct tpacket_auxdata; the sixth field is the VLAN tag
# Classic BPF that keeps only probes: the host's other traffic would drown this process.
FILTER = ((0x28, 0, 0, 12), (0x15, 0, 1, PROBE), (0x06, 0, 0, 0xFFFF), (0x06, 0, 0, 0))

Heard = dict[str, dict[str, int]]
"""The size of the largest frame received, by lane and sender."""


@dataclass(frozen=True)
class Lane:
    """A network as this host reaches it. `vlan` is 0 for untagged frames."""

    name: str
    nic: str
    vlan: int
    mtu: int


def exchange(token: str, own: str, peers: Collection[str], lanes: Sequence[Lane]) -> Heard:
    """Send and listen until all peers were heard at full size, or for `SECONDS`."""
    heard: Heard = {lane.name: {} for lane in lanes}
    with ExitStack() as stack:
        sockets = {nic: stack.enter_context(_open(nic)) for nic in {lane.nic for lane in lanes}}
        end, due = time.monotonic() + SECONDS, 0.0
        while (now := time.monotonic()) < end:
            if now >= due:
                due = now + GAP_SECONDS
                for lane in lanes:
                    _send(sockets[lane.nic], lane, f"{token}\t{own}\t{lane.name}\t")
            for ready in select.select(list(sockets.values()), [], [], due - now)[0]:
                _receive(ready, token, lanes, heard)
            if all(heard[each.name].get(peer, 0) >= each.mtu for each in lanes for peer in peers):
                end = min(end, now + LINGER_SECONDS)  # keep sending for peers that started later
    return {lane: {p: senders[p] for p in peers if p in senders} for lane, senders in heard.items()}


def _open(nic: str) -> socket.socket:
    made = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *each) for each in FILTER))
    program = struct.pack("HP", len(FILTER), ctypes.addressof(code))
    made.setsockopt(socket.SOL_SOCKET, ATTACH_FILTER, program)
    made.setsockopt(SOL_PACKET, AUXDATA, 1)
    made.bind((nic, EVERY))  # only such a socket sees a frame before tc and Open vSwitch take it
    made.setblocking(False)
    return made


def _send(wire: socket.socket, lane: Lane, text: str) -> None:
    tag = struct.pack("!HH", TAGGED, lane.vlan) if lane.vlan else b""
    head = b"\xff" * 6 + wire.getsockname()[4] + tag + struct.pack("!H", PROBE)
    for size in (SMALL, lane.mtu):
        with suppress(OSError):  # the peers then miss it
            wire.send(head + text.encode().ljust(size, b"\0"))


def _receive(wire: socket.socket, token: str, lanes: Sequence[Lane], heard: Heard) -> None:
    try:
        frame, extra, _, source = wire.recvmsg(0xFFFF, socket.CMSG_SPACE(AUXILIARY.size))
    except OSError:  # its NIC is down
        return
    words, vlan = frame[14:].decode(errors="replace").split("\t"), 0
    for _, _, data in extra:
        vlan = AUXILIARY.unpack(data)[5] & 0xFFF
    for lane in lanes:
        if [*words[:1], *words[2:3], source[0], vlan] == [token, lane.name, lane.nic, lane.vlan]:
            senders = heard[lane.name]
            senders[words[1]] = max(senders.get(words[1], 0), len(frame) - 14)
