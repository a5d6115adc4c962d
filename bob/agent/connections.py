"""Kills TCP connections to a dead host, so that clients fail over immediately.

By default the kernel retransmits to a dead host for 15 minutes, and a socket that only reads waits
even longer. In measurements, a Keystone process querying a dead host's database hung that long, and
with it every other request to the cloud. RabbitMQ clients took 40 s to notice, and no VM started
elsewhere until then.

A host counts as dead when ARP for it fails and gossip reports it failed on every network. The
kernel trusts an ARP entry for up to a minute, so the entries of a failed member are flushed. Hosts
behind a router have no ARP entries, so TCP's timeouts apply: 13 s, or 19 s for an idle connection
with keepalive.

OSD connections are exempt. OSDs detect failed peers themselves and restart the timeout on every
reconnect, which made their clients wait 3 s longer (measured).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from math import ceil
from pathlib import PurePosixPath

from bob import logs
from bob.agent.gossip import ConsulPool
from bob.agent.machine import Machine
from bob.clients.consul import Member, MemberStatus, failed_everywhere
from bob.daemon.parts import Works, repeated
from bob.errors import BobError
from inventory import NetworkName

SETTINGS: Mapping[str, int] = {
    "tcp_retries2": 5,
    "tcp_keepalive_time": 10,  # seconds
    "tcp_keepalive_intvl": 3,
    "tcp_keepalive_probes": 3,
}
SETTINGS_FOLDER = PurePosixPath("/proc/sys/net/ipv4")
SETTINGS_SECONDS = 15.0  # recheck interval, in case the settings are overwritten
NEIGHBOURS = PurePosixPath("/proc/net/arp")
UNANSWERED = "0x0"  # flags of an unresolved ARP entry
LOOK_SECONDS = 1.0
MEMBERS_PER_LOOK = 32  # a larger cluster's member list is read less often
DISKS = 6800, 7300  # the OSDs' port range, inclusive
LARGEST_SHARE = 1 / 2  # if a larger share of hosts seems dead, this host is the isolated one
SECONDS = 5.0


def works(networks: Iterable[NetworkName], machine: Machine) -> Works:
    """Return the workers that shorten TCP timeouts and kill connections to dead hosts."""
    lost = LostHosts([ConsulPool(network, machine) for network in networks], machine)
    return {
        **repeated(
            "patience", partial(limit_patience, machine), SETTINGS_SECONDS, expected=(OSError,)
        ),
        **repeated("lost hosts", lost.step, LOOK_SECONDS, expected=(BobError, OSError)),
    }


def limit_patience(machine: Machine) -> None:
    """Shorten the kernel's TCP retransmission and keepalive timeouts. Raises `OSError`."""
    for name, value in SETTINGS.items():
        file = machine.path(SETTINGS_FOLDER / name)
        if file.read_text().strip() != str(value):
            file.write_text(f"{value}\n")


class LostHosts:
    """Kills the connections to a dead host, once per failure."""

    def __init__(self, pools: Sequence[ConsulPool], machine: Machine) -> None:
        self._pools = pools
        self._machine = machine
        self._settled: frozenset[str] = frozenset()  # unresolved addresses that need no action
        self._flushed: set[str] = set()
        self._due = 0

    def step(self) -> None:
        """Kill connections, then flush ARP entries.

        This order gives a live host until the next step to answer ARP.
        """
        self.look()
        self._due -= 1
        if self._due <= 0:
            self._flush()

    def _flush(self) -> None:
        """Flush the ARP entries of newly failed hosts."""
        members = self._pools[0].members()
        self._due = ceil(len(members) / MEMBERS_PER_LOOK)
        failed = {each.name for each in members if each.status is MemberStatus.FAILED}
        self._flushed &= failed
        if failed <= self._flushed:
            return
        networks = [members, *(pool.members() for pool in self._pools[1:])]
        for name, addresses in lost_hosts(networks).items():
            if name not in self._flushed:
                for address in sorted(addresses):
                    self._machine.run("ip", "neighbour", "flush", "to", address, timeout=SECONDS)
                self._flushed.add(name)

    def look(self) -> None:
        """Kill connections to newly dead hosts. Raises `BobError` if members cannot be listed."""
        silent = unanswered(self._machine.path(NEIGHBOURS).read_text())
        self._settled &= silent
        if silent <= self._settled:
            return
        networks = [pool.members() for pool in self._pools]
        known = {member.address for members in networks for member in members}
        self._settled |= silent - known
        for name, addresses in lost_hosts(networks).items():
            if addresses & (silent - self._settled):
                self._machine.run("ss", "--tcp", "--kill", *_filter(addresses), timeout=SECONDS)
                logs.get().info("connections closed", host=name)
                self._settled |= addresses & silent


def _filter(addresses: Iterable[str]) -> Sequence[str]:
    """Build an `ss` filter for connections to these addresses, excluding OSD ports."""
    first, last = DISKS
    places = " or ".join(f"dst {address}" for address in sorted(addresses))
    others = (f"( {side} < :{first} or {side} > :{last} )" for side in ("sport", "dport"))
    return " and ".join((f"( {places} )", *others)).split()


def unanswered(table: str) -> frozenset[str]:
    """Return the unresolved addresses in the kernel's ARP table."""
    rows = (line.split() for line in table.splitlines()[1:])
    return frozenset(row[0] for row in rows if len(row) > 2 and row[2] == UNANSWERED)


def lost_hosts(networks: Sequence[Sequence[Member]]) -> Mapping[str, frozenset[str]]:
    """Map each host that gossip reports failed on every network to its addresses."""
    lost = failed_everywhere(networks)
    if len(lost) > LARGEST_SHARE * max(map(len, networks), default=0):
        return {}
    return {
        name: frozenset(
            member.address for members in networks for member in members if member.name == name
        )
        for name in lost
    }
