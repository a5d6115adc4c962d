"""Finds an unused address range in the mgmt network.

A host sends one datagram to each address to trigger an ARP request. The address's owner replies to
ARP even behind a firewall that drops everything else.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from ipaddress import IPv4Address, IPv4Network

from bob.clients.ssh import Fleet, Host
from inventory.values import AddressRange

USUAL, PER_HOST, LARGEST = 50, 10, 1000  # range sizes, if the network has room
FEWEST = 2
AT_ONCE = 250  # the kernel evicts neighbour entries beyond about a thousand
LISTEN_SECONDS = 1.5  # the ARP request is retried after 1 s
BLOCKS = 4  # of 256 addresses: how much of a large network is searched
ROUNDS = 4
MOST = 4096  # more addresses would take minutes to probe


def propose(
    mgmt: IPv4Network, taken: Collection[IPv4Address], hosts: int = 1
) -> AddressRange | None:
    """Return the highest suitably sized range with no address in `taken`. Pure.

    The range starts at a round number if there is room, since .200 to .249 is easy to remember.
    """
    size = max(FEWEST, min(max(USUAL, PER_HOST * hosts), LARGEST, (mgmt.num_addresses - 2) // 5))
    used = {int(address) for address in taken}
    first, last = int(mgmt.network_address) + 1, int(mgmt.broadcast_address) - 1
    lowest = max(first, last - BLOCKS * 256)
    while size >= FEWEST:
        starts = range(last - size + 1, lowest - 1, -1)
        rounded = [start for start in starts if start % 256 % 10 == 0]
        for start in (*rounded, *starts):
            if used.isdisjoint(range(start, start + size)):
                return AddressRange(IPv4Address(start), IPv4Address(start + size - 1))
        size //= 2
    return None


def find(fleet: Fleet, mgmt: IPv4Network, taken: Collection[IPv4Address]) -> AddressRange | None:
    """Propose and probe ranges until one is unused. Return None if none is found."""
    known = set(taken)
    for _ in range(ROUNDS):
        found = propose(mgmt, known, len(list(fleet)))
        if found is None:
            return None
        used = answering(fleet, found)
        if not used:
            return found
        known |= used
    return None


def answering(fleet: Fleet, addresses: Iterable[IPv4Address]) -> frozenset[IPv4Address]:
    """Return the addresses in use, splitting the probes among the hosts.

    Raises the same errors as `Fleet.each`.
    """
    hosts = [host.name for host in fleet]
    wanted = list(addresses)
    shares = {name: wanted[i :: len(hosts)] for i, name in enumerate(hosts)}

    def ask(host: Host) -> list[IPv4Address]:
        found: list[IPv4Address] = []
        share = shares[host.name]
        for begin in range(0, len(share), AT_ONCE):
            answer = host.run(script(share[begin : begin + AT_ONCE]), timeout=30).stdout
            lines = (line.partition("\t") for line in answer.splitlines())
            found += [IPv4Address(address) for word, _, address in lines if word == "used"]
        return found

    names = [name for name in hosts if shares[name]]
    return frozenset(a for found in fleet.each(ask, names).values() for a in found)


def script(addresses: Sequence[IPv4Address]) -> str:
    """Return a shell script that prints `used<TAB>address` for each address in use."""
    wanted = " ".join(map(str, addresses))
    return f"""\
bash -c 'for a in {wanted}; do echo >"/dev/udp/$a/9"; done' 2>/dev/null
sleep {LISTEN_SECONDS}
awk '
  BEGIN {{ split("{wanted}", list); for (i in list) asked[list[i]] = 1 }}
  $1 in asked && $4 != "00:00:00:00:00:00" {{ print "used\t" $1 }}' /proc/net/arp
"""
