"""Cross-field validation of an inventory. Each rule is a pure function of the facts.

A rule yields a `Finding` for each violation. Breaking one of `RULES` makes the file invalid;
`WARNINGS` are only reported.
"""

from __future__ import annotations

import stat
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from itertools import combinations, product

from inventory import vm_networks
from inventory.document import Place
from inventory.facts import Facts
from inventory.model import SINGLE_SERVER, ComputeHa, Times
from inventory.names import NetworkName
from inventory.values import AddressRange

FEWEST_FREE = 2
SUPPORTED_NODES = 50
SHARED_POWER_FROM = 20  # with this many compute nodes, some probably share a chassis or a PDU
SECTION = "compute_ha"
RENEWAL_SECONDS = 1.0  # the lease renewal interval, and its timeout on each network
ALONE_SECONDS = 6.0  # long enough for a Consul agent to restart (3 s on a busy host)
LEAST_KILL = 1.0
LEAST_WATCHDOG = 5.0  # the daemon that feeds it may restart
LEAST_MARGIN = 1.0
DRIFT = 0.05  # allows for clock drift, and for busy hosts polling late
UP, DOWN = "up", "down"


@dataclass(frozen=True)
class Finding:
    """A rule violation at `place`. `first` is the location that it conflicts with, if any."""

    place: Place
    message: str
    first: Place | None = None


Rule = Callable[[Facts], Iterator[Finding]]


def mgmt_is_declared(facts: Facts) -> Iterator[Finding]:
    """Require the mgmt network, which carries Consul's catalog, KV and DNS."""
    if facts.declared is not None and NetworkName.MGMT not in facts.declared:
        yield Finding(("networks",), "the network mgmt is required")


def ranges_are_disjoint(facts: Facts) -> Iterator[Finding]:
    """Reject overlapping subnets."""
    for (one, left), (other, right) in combinations(facts.ranges.items(), 2):
        if left.overlaps(right):
            yield Finding(
                ("networks", other, "cidr"),
                f"{right} overlaps {left} of {one}",
                ("networks", one, "cidr"),
            )


def names_are_unique(facts: Facts) -> Iterator[Finding]:
    """Reject duplicate node names."""
    names = (((*node.place, "name"), node.name) for node in facts.nodes if node.name)
    return _repeated(names, "name")


def addresses_are_unique(facts: Facts) -> Iterator[Finding]:
    """Reject addresses that are used twice, across all networks.

    BMCs may share an address if their port or system differs, as behind a relay or in a chassis.
    """
    relayed = {n.bmc.place: (n.bmc.port, n.bmc.system) for n in facts.nodes if n.bmc}
    first: dict[IPv4Address, list[Place]] = {}
    for place, address in _all_addresses(facts):
        for other in first.setdefault(address, []):
            ports = relayed.get(place[:-1]), relayed.get(other[:-1])
            if None in ports or ports[0] == ports[1]:
                yield Finding(place, f"the address {address} is used twice", other)
                break
        first[address].append(place)


def addresses_lie_in_their_network(facts: Facts) -> Iterator[Finding]:
    """Require each address to be a host address of its subnet: peers connect without a router."""
    for name, cidr in facts.ranges.items():
        found = [
            (node.place, node.addresses[name]) for node in facts.nodes if name in node.addresses
        ]
        outside = [(place, address) for place, address in found if address not in cidr]
        if len(found) > 1 and outside == found:  # all are outside, so blame the network's cidr
            message = f"{cidr} contains none of the nodes' addresses, like {found[0][1]}"
            yield Finding(("networks", name, "cidr"), message)
            continue
        for place, address in outside:
            message = f"{address} is not in {cidr} of the network {name}"
            yield Finding((*place, "addresses", name), message)
    for place, address in _all_addresses(facts):
        for cidr in facts.ranges.values():
            if address == cidr.network_address:
                yield Finding(place, f"{address} is the address of the network {cidr} itself")
            elif address == cidr.broadcast_address:
                yield Finding(place, f"{address} is the broadcast address of {cidr}")


def nodes_are_on_every_network(facts: Facts) -> Iterator[Finding]:
    """Require each node to have an address on every declared network, and on no other."""
    for node in facts.nodes:
        if node.named is None or facts.declared is None:
            continue
        for name in NetworkName:
            if name in facts.declared and name not in node.named:
                yield Finding((*node.place, "addresses"), f"no address on the network {name}")
            elif name in node.named and name not in facts.declared:
                place = (*node.place, "addresses", name)
                yield Finding(place, f"the network {name} is not declared under networks")


def one_server_needs_the_word(facts: Facts) -> Iterator[Finding]:
    """Require an explicit opt-in for a single server, whose failure loses the quorum."""
    if facts.servers == 1 and not facts.single_server:
        yield Finding(
            ("servers",),
            "one server has no redundancy: the loss of its host stops the cluster and destroys "
            f"its data; use 3, or accept that with `single_server: {SINGLE_SERVER}`",
        )


def nodes_suffice_for_servers(facts: Facts) -> Iterator[Finding]:
    """Require at least as many nodes as servers."""
    count = facts.wanted_servers()
    if 0 < len(facts.nodes) < count:
        place: Place = ("nodes",) if facts.servers is None else ("servers",)
        yield Finding(
            place, f"{count} servers need {count} nodes, but there are {len(facts.nodes)}"
        )


def servers_are_spread(facts: Facts) -> Iterator[Finding]:
    """Reject a majority of servers in one zone if there are three or more zones."""
    if (zone := facts.zone_with_majority()) and len(facts.zones()) > 2:
        yield Finding(
            ("servers",),
            f"the zone {zone} would hold a majority of the {facts.wanted_servers()} servers, and"
            " its loss would stop the cluster: the other zones have too few nodes. Use 3 servers,"
            " or add nodes to other zones",
        )


def bmc_has_one_password(facts: Facts) -> Iterator[Finding]:
    """Require exactly one of `password_file`, `password_env` and `password` for each BMC."""
    for node in facts.nodes:
        if node.bmc is None or len(node.bmc.passwords) == 1:
            continue
        if node.bmc.passwords:
            first, *others = node.bmc.passwords
            for kind in others:
                yield Finding(
                    (*node.bmc.place, kind),
                    f"{first} is also set; keep only one",
                    (*node.bmc.place, first),
                )
        else:
            yield Finding(node.bmc.place, "no password; add password_file or password_env")


def free_addresses_are_of_mgmt(facts: Facts) -> Iterator[Finding]:
    """Require `free_addresses` to be inside mgmt, so that VMs are reachable without a router."""
    if facts.free and (mgmt := facts.ranges.get(NetworkName.MGMT)):
        for fault in range_faults(facts.free, mgmt):
            yield Finding(("free_addresses",), fault)


def range_faults(free: AddressRange, mgmt: IPv4Network) -> Iterator[str]:
    """Yield the reasons why a range cannot be `free_addresses` with this mgmt network."""
    if free.first not in mgmt or free.last not in mgmt:
        yield f"{free} is not inside {mgmt} of the network mgmt"
    elif mgmt.network_address in free or mgmt.broadcast_address in free:
        yield f"{free} includes the network or broadcast address of {mgmt}"
    if len(free) < FEWEST_FREE:
        yield f"{free} is too small: the VIP needs one address, and each VM another"


def free_addresses_are_free(facts: Facts) -> Iterator[Finding]:
    """Reject host and BMC addresses inside `free_addresses`, where a VM could take them."""
    for place, address in _all_addresses(facts):
        if facts.free and address in facts.free:
            yield Finding(place, f"{address} is inside free_addresses", ("free_addresses",))


def vm_network_is_apart(facts: Facts) -> Iterator[Finding]:
    """Check that the VM network is consistent and overlaps no other network or address."""
    if facts.vm_network:
        subnets = {f"the network {name}": cidr for name, cidr in facts.ranges.items()}
        hosts = {address: "a host or BMC" for _, address in _all_addresses(facts)}
        for field, message in vm_networks.faults(facts.vm_network, subnets, hosts):
            yield Finding(("vm_network", field), message)


def compute_ha_faults(section: ComputeHa, networks: Sequence[str]) -> Iterator[Finding]:
    """Yield the errors in a `compute_ha` section that could let a VM run on two hosts.

    `networks` are the cluster's networks, in order. A compute node counts its lease from when it
    sent the last acknowledged renewal, and the other nodes from when they saw it. The configured
    times must therefore cover every delay on either side.
    """
    for name, message in _times(section.times, len(networks)):
        yield Finding((SECTION, "times", name), message)
    if section.matrix:
        yield from _matrix(section, networks)


def compute_ha_keeps_its_rules(facts: Facts) -> Iterator[Finding]:
    """Validate the `compute_ha` section, unless no networks are declared (reported elsewhere)."""
    if facts.compute_ha is not None and facts.declared:
        yield from compute_ha_faults(
            facts.compute_ha, [n for n in NetworkName if n in facts.declared]
        )


def compute_ha_has_somebody_to_help(facts: Facts) -> Iterator[Finding]:
    """Warn if compute HA can never fence a node.

    The compute role is easily forgotten, and in a small cluster one node can exceed `max_percent`.
    """
    if facts.compute_ha is None:
        return
    count = sum(node.computes for node in facts.nodes)
    if not count:
        yield Finding((SECTION,), "has no effect: no node has the compute role")
    elif facts.compute_ha.max_percent * count < 100:
        yield Finding(
            (SECTION, "max_percent"),
            f"no node is ever fenced: one of {count} is {100 / count:.0f} % of all, and more than "
            f"{facts.compute_ha.max_percent} % counts as a common-cause failure",
        )


def fencing_scales(facts: Facts) -> Iterator[Finding]:
    """Warn of `max_hosts: 1` in a large cluster, where two failures at once are not a storm."""
    count = sum(node.computes for node in facts.nodes)
    if facts.compute_ha and facts.compute_ha.max_hosts == 1 and count >= SHARED_POWER_FROM:
        yield Finding(
            (SECTION, "max_hosts"),
            f"if two of the {count} compute nodes fail together, neither is fenced; use auto",
        )


def size_is_supported(facts: Facts) -> Iterator[Finding]:
    """Warn if the cluster has more nodes than the README's supported limit."""
    if len(facts.nodes) > SUPPORTED_NODES:
        yield Finding(
            ("nodes",),
            f"{len(facts.nodes)} nodes are more than the supported {SUPPORTED_NODES}; consider "
            "several clusters",
        )


def death_can_be_proved(facts: Facts) -> Iterator[Finding]:
    """Warn of a missing watchdog or BMC: evacuation needs proof that a host's VMs are dead."""
    if facts.compute_ha is None:
        return
    if facts.compute_ha.watchdog == "none":
        yield Finding(
            (SECTION, "watchdog"),
            "without a watchdog, only the BMC can prove that a silent node is dead: if that does "
            "not respond either, its VMs stay down",
        )
    for node in facts.nodes:
        if node.computes and node.bmc is None:
            yield Finding(
                node.place,
                "a compute node without a bmc: if it goes silent, evacuation waits for its "
                "watchdog",
            )


def _times(times: Times, networks: int) -> Iterator[tuple[str, str]]:
    """Yield the key and an explanation for each time that is below its safe minimum."""
    total = times.lease + times.kill + times.watchdog
    renewals = (
        "a renewal must have time to fail on every network before the lease expires (1 s until "
        f"the next one, 1 s for each network of {networks}, 1 s to spare)"
    )
    delays = (
        f"{LEAST_MARGIN:g} s and {100 * DRIFT:g} % of lease + kill + watchdog ({total:g} s), "
        "because clocks drift and busy hosts are late"
    )
    lease = RENEWAL_SECONDS * (networks + 2), renewals
    if networks == 1:
        lease = ALONE_SECONDS, "there is only one network, and its Consul agent may restart"
    least = {
        "lease": lease,
        "kill": (LEAST_KILL, "no host can kill all its VMs and confirm it faster"),
        "watchdog": (LEAST_WATCHDOG, "a restarting daemon must be back in time to feed it"),
        "margin": (LEAST_MARGIN + DRIFT * total, delays),
    }
    for name, (seconds, why) in least.items():
        if (given := getattr(times, name)) < seconds:
            yield name, f"{given:g} s < {seconds:g} s: {why}"


def _matrix(section: ComputeHa, networks: Sequence[str]) -> Iterator[Finding]:
    place: Place = (SECTION, "matrix")
    order = ", ".join(networks)
    rows: dict[tuple[str, ...], str] = {}
    for row, action in section.matrix.items():
        words = tuple(row.split())
        if wrong := [word for word in words if word not in (UP, DOWN)]:
            yield Finding(
                (*place, row),
                f"{wrong[0]!r} is neither up nor down; write one of them for each network: {order}",
            )
        elif len(words) != len(networks):
            yield Finding(
                (*place, row), f"{len(words)} words for {len(networks)} networks: {order}"
            )
        elif words in rows:
            yield Finding((*place, row), "the same row is given twice")
        else:
            rows[words] = action
    needed = list(product((UP, DOWN), repeat=len(networks)))
    if missing := [" ".join(row) for row in needed if row not in rows]:
        yield Finding(place, f"rows are missing ({order}): {'; '.join(missing)}")
    if rows.get(needed[0], "none") != "none":
        well = " ".join(needed[0])
        yield Finding((*place, well), f"{rows[needed[0]]}, while all networks are up: must be none")


RULES: tuple[Rule, ...] = (
    mgmt_is_declared,
    ranges_are_disjoint,
    names_are_unique,
    addresses_are_unique,
    addresses_lie_in_their_network,
    nodes_are_on_every_network,
    one_server_needs_the_word,
    nodes_suffice_for_servers,
    servers_are_spread,
    bmc_has_one_password,
    free_addresses_are_of_mgmt,
    free_addresses_are_free,
    vm_network_is_apart,
    compute_ha_keeps_its_rules,
)


def two_zones_cannot_be_spread(facts: Facts) -> Iterator[Finding]:
    """Warn of exactly two zones, since one of them always holds a majority of the servers."""
    if (zone := facts.zone_with_majority()) and len(facts.zones()) == 2:
        yield Finding(
            ("nodes",),
            f"with two zones, one must hold a majority of the servers: the loss of {zone} stops "
            "the cluster; add a node in a third zone",
        )


def zones_are_said_or_not(facts: Facts) -> Iterator[Finding]:
    """Warn if only some nodes have a zone: the rest would form a failure domain of their own."""
    if any(node.has_zone for node in facts.nodes):
        for node in facts.nodes:
            if not node.has_zone:
                yield Finding(
                    node.place,
                    "no zone, although other nodes have one: it counts as the zone default",
                )


def the_word_has_a_use(facts: Facts) -> Iterator[Finding]:
    """Warn if `single_server` is set although the cluster gets several servers."""
    if facts.single_server and facts.wanted_servers() != 1:
        yield Finding(("single_server",), "has no effect: the cluster has more than one server")


def passwords_are_not_inline(facts: Facts) -> Iterator[Finding]:
    """Warn of inline BMC passwords, since inventories get copied, mailed and kept in git."""
    for node in facts.nodes:
        if node.bmc and "password" in node.bmc.passwords:
            yield Finding(
                (*node.bmc.place, "password"),
                "the password is in the inventory itself; use password_file or password_env",
            )


def files_are_there(facts: Facts) -> Iterator[Finding]:
    """Warn early of missing files; the command that needs one fails later."""
    for file in facts.files:
        if file.mode is None:
            yield Finding(file.place, f"{file.path} does not exist or is not accessible")


def secrets_are_private(facts: Facts) -> Iterator[Finding]:
    """Warn of key and password files that other users can access."""
    for file in facts.files:
        if file.secret and file.mode is not None and file.mode & (stat.S_IRWXG | stat.S_IRWXO):
            yield Finding(
                file.place, f"{file.path} is accessible to other users: run chmod 600 {file.path}"
            )


WARNINGS: tuple[Rule, ...] = (
    two_zones_cannot_be_spread,
    zones_are_said_or_not,
    the_word_has_a_use,
    passwords_are_not_inline,
    files_are_there,
    secrets_are_private,
    compute_ha_has_somebody_to_help,
    fencing_scales,
    size_is_supported,
    death_can_be_proved,
)


def check(facts: Facts, rules: Iterable[Rule]) -> list[Finding]:
    """Apply the rules and return all their findings."""
    return [finding for rule in rules for finding in rule(facts)]


def _repeated(values: Iterable[tuple[Place, Hashable]], what: str) -> Iterator[Finding]:
    first: dict[Hashable, Place] = {}
    for place, value in values:
        if first.setdefault(value, place) != place:
            yield Finding(place, f"the {what} {value} is used twice", first[value])


def _all_addresses(facts: Facts) -> Iterator[tuple[Place, IPv4Address]]:
    for node in facts.nodes:
        for name, address in node.addresses.items():
            yield (*node.place, "addresses", name), address
        if node.bmc and node.bmc.address:
            yield (*node.bmc.place, "address"), node.bmc.address
