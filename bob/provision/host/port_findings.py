"""Pure functions that turn port probe results into findings with suggested fixes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from bob.provision.host.fitness import Finding, cut_off
from inventory import Cluster, NetworkName

HERE = "this workstation"
SILENT, REFUSED = "silent", "refused"
BULK = "bulk"  # the "protocol" of a probe that sends large packets


@dataclass(frozen=True, order=True)
class Endpoint:
    """A port on which a host will accept traffic from other hosts' agents."""

    host: str
    network: str
    address: str
    protocol: str
    port: int

    def __str__(self) -> str:
        return f"{self.protocol}:{self.address}:{self.port}"


@dataclass(frozen=True)
class ProbeListener:
    """A host's temporary listener: the ports it bound (`mine`) and the firewall found there."""

    mine: frozenset[Endpoint] = frozenset()
    firewall: str = ""


def judge(
    cluster: Cluster,
    listeners: Mapping[str, ProbeListener],
    shut: Mapping[str, Mapping[Endpoint, str]],
    tried: Mapping[str, Iterable[Endpoint]],
) -> Iterator[Finding]:
    """Yield findings for blocked ports, unreachable hosts and MTU problems.

    `shut` and `tried` are keyed by the probing host and include the SSH ports. If SSH and all other
    ports are silent, the host is unreachable on that network. A blocked SSH port alone is fine:
    some sites allow SSH only from workstations.
    """
    barred: dict[tuple[str, str], dict[str, set[Endpoint]]] = defaultdict(lambda: defaultdict(set))
    for who, found in shut.items():
        yield from _narrow(who, found)
        there = {
            (endpoint.host, endpoint.network)
            for endpoint in tried.get(who, ())
            if found.get(endpoint) != SILENT
        }
        gone = {
            (endpoint.host, endpoint.network)
            for endpoint, how in found.items()
            if endpoint.port == cluster.ssh.port and how == SILENT
        } - there
        for host, network in sorted(gone):
            wall = listeners.get(host, ProbeListener()).firewall
            yield cut_off(who, f"{host}/{network}", _cure(cluster, wall, [network]) if wall else "")
        for endpoint, how in found.items():
            if endpoint.protocol == BULK:
                continue
            counts = how == SILENT or endpoint in listeners.get(endpoint.host, ProbeListener()).mine
            if (
                counts
                and (endpoint.host, endpoint.network) not in gone
                and endpoint.port != cluster.ssh.port
            ):
                barred[endpoint.host, endpoint.network][who].add(endpoint)
    closed: dict[str, dict[str, set[Endpoint]]] = defaultdict(dict)
    for (host, network), by in sorted(barred.items()):
        everybody = {
            who
            for who, places in tried.items()
            if any((d.host, d.network) == (host, network) for d in places)
        }
        ports = set[Endpoint]().union(*by.values())
        if len(everybody) > 1 and everybody <= set(by):
            closed[host][network] = ports
            continue
        problem = f"{', '.join(sorted(by))} cannot connect {_where({network: ports})}"
        yield Finding(host, problem, _advice(cluster, listeners, host, [network], sorted(by)))
    for host, places in closed.items():
        senders = sorted({who for network in places for who in barred[host, network]})
        advice = _advice(cluster, listeners, host, list(places), senders)
        yield Finding(host, f"accepts no connections {_where(places)}", advice)


def _narrow(who: str, found: Mapping[Endpoint, str]) -> Iterator[Finding]:
    """Report paths that drop only large packets, which indicates an MTU mismatch."""
    lost: dict[str, list[str]] = defaultdict(list)
    for endpoint in sorted(found):
        if endpoint.protocol == BULK and replace(endpoint, protocol="tcp") not in found:
            lost[endpoint.network].append(endpoint.host)
    for network, hosts in lost.items():
        yield Finding(
            who,
            f"its large packets do not reach {', '.join(hosts)} on the {network} network",
            "a switch or tunnel on the path has a smaller MTU than the NICs: set that MTU on all "
            "hosts, like ip link set NIC mtu 1400, and make it persistent",
        )


def _where(places: Mapping[str, Iterable[Endpoint]]) -> str:
    return ", ".join(
        f"on the {net} network at {_ports(endpoints)}" for net, endpoints in places.items()
    )


def _ports(endpoints: Iterable[Endpoint]) -> str:
    numbers: dict[str, set[int]] = defaultdict(set)
    for endpoint in endpoints:
        numbers[endpoint.protocol.upper()].add(endpoint.port)
    return " and ".join(
        f"{protocol} {', '.join(map(str, sorted(ports)))}"
        for protocol, ports in sorted(numbers.items())
    )


def _advice(
    cluster: Cluster,
    listeners: Mapping[str, ProbeListener],
    host: str,
    networks: Sequence[str],
    by: Sequence[str],
) -> str:
    if by == [HERE]:
        return (
            f"allow connections from this workstation to {host}, or use a bastion (ssh.proxy_jump)"
        )
    if wall := listeners.get(host, ProbeListener()).firewall:
        return f"as root on {host}: {_cure(cluster, wall, networks)}"
    if sender := next((who for who in by if listeners.get(who, ProbeListener()).firewall), ""):
        return f"check the outbound rules on {sender}: nft list ruleset"
    return f"look for a firewall on {', '.join(by)}, on {host} or between them"


def _cure(cluster: Cluster, firewall: str, networks: Iterable[str]) -> str:
    """Return the firewall command that allows traffic from these networks."""
    sources = [str(cluster.networks[NetworkName(network)].cidr) for network in networks]
    kind, _, chain = firewall.partition(" ")
    some = sources[0] if len(sources) == 1 else f"{{ {', '.join(sources)} }}"
    return {
        "ufw": " && ".join(f"ufw allow from {source}" for source in sources),
        "firewalld": "firewall-cmd --permanent --zone=trusted "
        f"{' '.join(f'--add-source={source}' for source in sources)} && firewall-cmd --reload",
        "iptables": f"iptables -I INPUT -s {','.join(sources)} -j ACCEPT, and make it persistent",
        "nft": f"nft insert rule {chain} ip saddr {some} accept, and add it to /etc/nftables.conf",
    }[kind]
