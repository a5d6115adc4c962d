"""Connections to a host that is gone end at once, so that whoever waits on them asks another host.

The kernel repeats what was sent to such a host for a quarter of an hour, and who only listens waits
even longer. One process of Keystone that had asked the database of a dead host hung for so long,
and with it every other request to the cloud; RabbitMQ's clients noticed after 40 s, and no virtual
machine started elsewhere before (both measured).

A host is gone when the kernel finds none of its NICs and gossip calls it failed on every network.
The kernel trusts an ARP entry for up to a minute, so the entries of a host that gossip calls failed
are flushed. Where routers stand between the hosts there are none, and TCP's timeouts apply: 13 s,
or 19 s for an idle connection with keepalive.

Ceph's disks are left alone: they miss each other by themselves, and count anew after each new
connection. Their users waited 3 s longer so (measured).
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
SETTINGS_SECONDS = 15.0  # between two looks: somebody may set other ones
NEIGHBOURS = PurePosixPath("/proc/net/arp")
UNANSWERED = "0x0"  # the flags of a neighbour whose hardware address is not known now
LOOK_SECONDS = 1.0
MEMBERS_PER_LOOK = 32  # a larger cluster's member list is read less often
DISKS = 6800, 7300  # the first and last port that Ceph's disks take
LARGEST_SHARE = 1 / 2  # of the hosts: when more are gone, it is this one that is cut off
SECONDS = 5.0


def works(networks: Iterable[NetworkName], machine: Machine) -> Works:
    """The parts of the daemon that end them."""
    lost = LostHosts([ConsulPool(network, machine) for network in networks], machine)
    return {
        **repeated(
            "patience", partial(limit_patience, machine), SETTINGS_SECONDS, expected=(OSError,)
        ),
        **repeated("lost hosts", lost.step, LOOK_SECONDS, expected=(BobError, OSError)),
    }


def limit_patience(machine: Machine) -> None:
    """Have the kernel give up connections to a host that is gone. Raises `OSError`."""
    for name, value in SETTINGS.items():
        file = machine.path(SETTINGS_FOLDER / name)
        if file.read_text().strip() != str(value):
            file.write_text(f"{value}\n")


class LostHosts:
    """Ends the connections to each host once, when it is lost."""

    def __init__(self, pools: Sequence[ConsulPool], machine: Machine) -> None:
        self._pools = pools
        self._machine = machine
        self._settled: frozenset[str] = frozenset()  # silent addresses for which nothing is to do
        self._flushed: set[str] = set()
        self._due = 0

    def step(self) -> None:
        """In this order: a live host has until the next step to answer ARP."""
        self.look()
        self._due -= 1
        if self._due <= 0:
            self._flush()

    def _flush(self) -> None:
        """Have the kernel resolve the addresses of each newly failed host again."""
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
        """Raises `BobError` when an agent does not say who is there."""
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
    """The words by which `ss` finds what ends."""
    first, last = DISKS
    places = " or ".join(f"dst {address}" for address in sorted(addresses))
    others = (f"( {side} < :{first} or {side} > :{last} )" for side in ("sport", "dport"))
    return " and ".join((f"( {places} )", *others)).split()


def unanswered(table: str) -> frozenset[str]:
    """The addresses in the kernel's table of neighbours at which nobody answers."""
    rows = (line.split() for line in table.splitlines()[1:])
    return frozenset(row[0] for row in rows if len(row) > 2 and row[2] == UNANSWERED)


def lost_hosts(networks: Sequence[Sequence[Member]]) -> Mapping[str, frozenset[str]]:
    """Names and addresses of the hosts that gossip calls failed on every network."""
    lost = failed_everywhere(networks)
    if len(lost) > LARGEST_SHARE * max(map(len, networks), default=0):
        return {}
    return {
        name: frozenset(
            member.address for members in networks for member in members if member.name == name
        )
        for name in lost
    }
