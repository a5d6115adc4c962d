"""Cross-field validation of an inventory. Each rule is a pure function of the facts.

A rule yields a `Finding` for each violation. Breaking one of `RULES` makes the file invalid;
`WARNINGS` are only reported.
"""

from __future__ import annotations

import stat
from collections.abc import Callable, Hashable, Iterable, Iterator
from ipaddress import IPv4Address, IPv4Network
from itertools import combinations

from inventory import vm_networks
from inventory.compute_ha_rules import ALONE_SECONDS as ALONE_SECONDS
from inventory.compute_ha_rules import DOWN as DOWN
from inventory.compute_ha_rules import DRIFT as DRIFT
from inventory.compute_ha_rules import LEAST_KILL as LEAST_KILL
from inventory.compute_ha_rules import LEAST_MARGIN as LEAST_MARGIN
from inventory.compute_ha_rules import LEAST_WATCHDOG as LEAST_WATCHDOG
from inventory.compute_ha_rules import RENEWAL_SECONDS as RENEWAL_SECONDS
from inventory.compute_ha_rules import SECTION as SECTION
from inventory.compute_ha_rules import UP as UP
from inventory.compute_ha_rules import compute_ha_faults as compute_ha_faults
from inventory.compute_ha_rules import (
    compute_ha_has_somebody_to_help,
    compute_ha_keeps_its_rules,
    death_can_be_proved,
    fencing_scales,
)
from inventory.document import Place
from inventory.facts import Facts
from inventory.findings import Finding as Finding
from inventory.model import SINGLE_SERVER
from inventory.names import NetworkName
from inventory.values import AddressRange

FEWEST_FREE = 2
SUPPORTED_NODES = 50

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


def size_is_supported(facts: Facts) -> Iterator[Finding]:
    """Warn if the cluster has more nodes than the README's supported limit."""
    if len(facts.nodes) > SUPPORTED_NODES:
        yield Finding(
            ("nodes",),
            f"{len(facts.nodes)} nodes are more than the supported {SUPPORTED_NODES}; consider "
            "several clusters",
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
