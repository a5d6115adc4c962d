"""UDP echo probes that measure each neighbour's reachability and clock offset, per network.

Gossip considers a node alive if any member can reach it. These probes test the round trip from this
node's own NIC. See `bob.daemon.echo` for the wire format.
"""

from __future__ import annotations

import secrets
import select
import socket
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack

from bob import logs
from bob.daemon.echo import FORM, NUMBER_BYTES, answer, question, read
from bob.daemon.parts import Beat
from bob.waiting import Deadline
from healthcheck.config import OwnNetwork
from healthcheck.node.facts import Echo

TRIES, TRY_SECONDS = 3, 0.4  # a healthy network may drop one datagram, but not three
WAIT_SECONDS = 1.0
PATIENCE = 60.0

Asked = Mapping[tuple[str, str], str]
"""Addresses of neighbours, by network and name."""
Echoes = Mapping[tuple[str, str], Echo]
Sent = dict[bytes, tuple[tuple[str, str], float]]
"""The target and send time of each request, by nonce."""


def ask(
    port: int, networks: Sequence[OwnNetwork], neighbours: Asked
) -> dict[tuple[str, str], Echo]:
    """Probe the neighbours and return the echoes received within `TRIES` * `TRY_SECONDS`."""
    found: dict[tuple[str, str], Echo] = {}
    sent: Sent = {}
    with ExitStack() as held:
        ways = {network.name: held.enter_context(_way(network)) for network in networks}
        for _ in range(TRIES):
            pending = {who: where for who, where in neighbours.items() if who not in found}
            if not pending:
                break
            found |= _round(port, ways, pending, sent)
    return found


def _way(network: OwnNetwork) -> socket.socket:
    """Open a UDP socket bound to our address on the network, or unbound if that fails."""
    way = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    try:
        way.bind((network.address, 0))
    except OSError as error:
        logs.get().debug("echo", network=network.name, error=str(error))
    return way


def _round(
    port: int, ways: Mapping[str, socket.socket], pending: Asked, sent: Sent
) -> dict[tuple[str, str], Echo]:
    """Send one round of requests and collect replies, including late ones to earlier rounds."""
    for (network, name), address in pending.items():
        number = secrets.token_bytes(NUMBER_BYTES)
        try:
            ways[network].sendto(question(number), (address, port))
        except OSError:  # no route, or the NIC is gone: counts as no reply
            continue
        sent[number] = (network, name), time.monotonic()
    found: dict[tuple[str, str], Echo] = {}
    deadline = Deadline(TRY_SECONDS)
    while len(found) < len(pending) and sent and not deadline.passed():
        for way in select.select(list(ways.values()), [], [], deadline.left())[0]:
            if heard := _heard(way):
                number, theirs, ours, moment = heard
                if known := sent.pop(number, None):
                    took = moment - known[1]
                    found[known[0]] = Echo(took, theirs - (ours - took / 2))
    return found


def _heard(way: socket.socket) -> tuple[bytes, float, float, float] | None:
    """Read a reply as (nonce, peer's time, our time, our monotonic time), or return None."""
    try:
        content = way.recv(FORM.size + 1)
    except OSError:  # an earlier datagram came back as "port unreachable"
        return None
    told = read(content)
    return (*told, time.time(), time.monotonic()) if told else None


class Responder:
    """Replies to echo requests on this node's address in each network."""

    def __init__(self, port: int, networks: Sequence[OwnNetwork]) -> None:
        self._port = port
        self._networks = tuple(networks)
        self._open: dict[str, socket.socket] = {}
        self._fault = logs.Fault("echo")

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Serve requests until `stop` is set, retrying addresses that cannot be bound yet."""
        while not stop.is_set():
            beat(PATIENCE)
            self.listen()
            self.answer(WAIT_SECONDS)
        for listener in self._open.values():
            listener.close()

    def listen(self) -> None:
        """Bind a socket for each network that lacks one."""
        for network in self._networks:
            if network.name in self._open:
                continue
            listener = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
            try:
                listener.bind((network.address, self._port))
            except OSError as error:
                listener.close()
                self._fault.failed(error)
                continue
            self._open[network.name] = listener
            self._fault.passed()

    def answer(self, seconds: float) -> None:
        """Wait up to `seconds` for requests, and reply to them."""
        ready = select.select(list(self._open.values()), [], [], seconds)[0]
        for listener in ready:
            try:
                content, whom = listener.recvfrom(FORM.size + 1)
                if ours := answer(content):
                    listener.sendto(ours, whom)
            except OSError as error:  # the sender is gone
                self._fault.failed(error)
