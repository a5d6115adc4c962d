"""Query and watch this host's NICs through netlink (rtnetlink(7)).

Uses only the standard library: the netlink library needs 20 MB, more than a whole daemon.
"""

from __future__ import annotations

import select
import socket
import struct
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass

NETLINK_ROUTE = 0
RTMGRP_LINK, RTMGRP_IPV4_IFADDR = 0x1, 0x10
RTM_NEWLINK, RTM_DELLINK, RTM_GETLINK, RTM_GETADDR = 16, 17, 18, 22
NLMSG_ERROR, NLMSG_DONE = 2, 3
NLM_F_REQUEST, NLM_F_DUMP = 0x1, 0x300
HEAD = struct.Struct("=IHHII")  # length, type, flags, sequence, port
ADDRESS = struct.Struct("=BBBBI")  # family, prefix, flags, scope, index of the NIC
LINK = struct.Struct("=BxHiII")  # family, type, index, flags, change mask
ATTRIBUTE = struct.Struct("=HH")  # length, type
NUMBER = struct.Struct("=I")
IFA_LOCAL = 2
IFLA_IFNAME, IFLA_MASTER, IFLA_LINKINFO, IFLA_CARRIER_CHANGES = 3, 10, 18, 35
IFLA_INFO_SLAVE_KIND = 4  # nested in IFLA_LINKINFO
TYPE_MASK = 0x3FFF  # the top bits of an attribute's type are encoding flags
IFF_UP, IFF_LOWER_UP = 0x1, 0x10000  # administratively up; has carrier
ALIGNED = 4
BUFFER = 65536
ANSWER_SECONDS = 2.0


@dataclass(frozen=True, slots=True)
class Link:
    """The state of a NIC.

    `changes` counts carrier changes since boot. `bond` is the index of the bond that the NIC
    belongs to, or 0.
    """

    index: int
    name: str
    on: bool
    carrier: bool
    changes: int
    bond: int


def places_of(addresses: Mapping[str, str]) -> dict[str, int]:
    """Map each network to the index of the NIC with its address, omitting unassigned ones."""
    wanted = {socket.inet_aton(address): name for name, address in addresses.items()}
    found = {}
    for body in _ask(RTM_GETADDR, NLM_F_DUMP, ADDRESS.pack(socket.AF_INET, 0, 0, 0, 0)):
        for kind, value in attributes(body[ADDRESS.size :]):
            if kind == IFA_LOCAL and value in wanted:
                found[wanted[value]] = ADDRESS.unpack_from(body)[4]
    return found


def links(index: int = 0) -> Iterator[Link]:
    """Yield all NICs, or only the one with `index` if it exists."""
    body = LINK.pack(socket.AF_UNSPEC, 0, index, 0, 0)
    return map(link_of, _ask(RTM_GETLINK, 0 if index else NLM_F_DUMP, body))


class News:
    """A subscription to the kernel's link and IPv4 address events."""

    def __init__(self) -> None:
        self._kernel = socket.socket(
            socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, NETLINK_ROUTE
        )
        self._kernel.bind((0, RTMGRP_LINK | RTMGRP_IPV4_IFADDR))

    def __enter__(self) -> News:
        return self

    def __exit__(self, *_: object) -> None:
        self._kernel.close()

    def wait(self, seconds: float) -> bool:
        """Wait up to `seconds` for an event and return whether one is pending."""
        return bool(select.select([self._kernel], [], [], seconds)[0])

    def concern(self, indexes: Collection[int] | None) -> bool:
        """Read the next events and return whether they concern an address or one of these NICs.

        None matches all NICs. The filter exists because VM NICs come and go constantly.
        """
        try:
            content = self._kernel.recv(BUFFER)
        except OSError:  # ENOBUFS: the buffer overflowed and events were lost
            return True
        return indexes is None or any(
            kind not in (RTM_NEWLINK, RTM_DELLINK) or LINK.unpack_from(body)[2] in indexes
            for kind, body in messages(content)
        )


def messages(content: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the type and body of each message in a datagram. The last may be truncated."""
    at = 0
    while at + HEAD.size <= len(content):
        length, kind, *_ = HEAD.unpack_from(content, at)
        yield kind, content[at + HEAD.size : at + length]
        at += max(length + -length % ALIGNED, HEAD.size)


def attributes(content: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the type and value of each attribute in a message."""
    at = 0
    while at + ATTRIBUTE.size <= len(content):
        length, kind = ATTRIBUTE.unpack_from(content, at)
        yield kind & TYPE_MASK, content[at + ATTRIBUTE.size : at + length]
        at += max(length + -length % ALIGNED, ATTRIBUTE.size)


def link_of(body: bytes) -> Link:
    """Parse the body of a netlink link message."""
    index, flags = LINK.unpack_from(body)[2:4]
    found = dict(attributes(body[LINK.size :]))
    leg = dict(attributes(found.get(IFLA_LINKINFO, b""))).get(IFLA_INFO_SLAVE_KIND, b"")
    return Link(
        index=index,
        name=found[IFLA_IFNAME].rstrip(b"\0").decode(errors="replace"),
        on=bool(flags & IFF_UP),
        carrier=bool(flags & IFF_LOWER_UP),
        changes=_number(found.get(IFLA_CARRIER_CHANGES)),
        bond=_number(found.get(IFLA_MASTER)) if leg.rstrip(b"\0") == b"bond" else 0,
    )


def _number(value: bytes | None) -> int:
    return int(NUMBER.unpack(value)[0]) if value else 0


def _ask(kind: int, flags: int, body: bytes) -> Iterator[bytes]:
    """Send a netlink request and yield the response bodies. An error response yields nothing."""
    head = HEAD.pack(HEAD.size + len(body), kind, NLM_F_REQUEST | flags, 1, 0)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_ROUTE) as kernel:
        kernel.settimeout(ANSWER_SECONDS)
        kernel.send(head + body)
        while True:
            for answer, content in messages(kernel.recv(BUFFER)):
                if answer in (NLMSG_DONE, NLMSG_ERROR):
                    return
                yield content
            if not flags & NLM_F_DUMP:
                return
