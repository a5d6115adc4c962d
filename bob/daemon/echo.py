"""The UDP echo protocol that nodes serve on every network, and a reachability probe using it.

Requests and replies are 32 bytes: a magic string, a nonce that the reply repeats and, in the reply,
the responder's clock time. The responder is stateless and reveals nothing else.
"""

from __future__ import annotations

import os
import select
import socket
import struct
import time
from collections.abc import Collection, Mapping
from contextlib import ExitStack

from bob.waiting import Deadline

QUESTION, ANSWER = b"bob-echo?", b"bob-echo!"
FORM = struct.Struct("!9s15sd")  # magic, nonce, Unix time
NUMBER_BYTES = 15


def question(number: bytes) -> bytes:
    """Build an echo request. The nonce `number` is `NUMBER_BYTES` long."""
    return FORM.pack(QUESTION, number, 0.0)


def answer(content: bytes) -> bytes | None:
    """Build the reply to an echo request, or return None if `content` is not one."""
    if len(content) != FORM.size or not content.startswith(QUESTION):
        return None
    return FORM.pack(ANSWER, FORM.unpack(content)[1], time.time())


def read(content: bytes) -> tuple[bytes, float] | None:
    """Return the nonce and time in an echo reply, or None if `content` is not one."""
    if len(content) != FORM.size or not content.startswith(ANSWER):
        return None
    _, number, theirs = FORM.unpack(content)
    return number, theirs


def reached(
    port: int,
    own: Mapping[str, str],
    neighbours: Mapping[str, Collection[str]],
    seconds: float,
) -> frozenset[str]:
    """Return the networks on which at least one neighbour responded within `seconds`.

    `own` holds the local addresses and `neighbours` the addresses to probe, both by network. A
    "connection refused" error also proves that the host is reachable.
    """
    found: set[str] = set()
    with ExitStack() as held:
        ways: dict[socket.socket, str] = {}
        for network, addresses in neighbours.items():
            for address in addresses:
                way = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
                held.enter_context(way)
                try:
                    way.bind((own[network], 0))
                    way.connect((address, port))  # only connected sockets get ICMP errors
                    way.send(question(os.urandom(NUMBER_BYTES)))
                except OSError:  # no route, or the local address is gone
                    continue
                ways[way] = network
        deadline = Deadline(seconds)
        while waiting := [way for way, network in ways.items() if network not in found]:
            ready = select.select(waiting, [], [], deadline.left())[0]
            if not ready:
                break
            for way in ready:
                if _sign(way):
                    found.add(ways[way])
                else:
                    del ways[way]
    return frozenset(found)


def _sign(way: socket.socket) -> bool:
    try:
        return read(way.recv(FORM.size + 1)) is not None
    except ConnectionRefusedError:
        return True
    except OSError:  # the host is unreachable on this network
        return False
