"""Manages Neutron's provider networks on the hosts' NICs: the flat network and VLANs."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, IPv4Network
from typing import TYPE_CHECKING, Any

from bob.cloud import guest, site_dhcp
from bob.cloud.defaults import PHYSICAL, VIP_PORT, Cloud, site_of
from bob.errors import Permanent, UsageError
from bob.keys import COMPUTE_HOSTS
from inventory import vm_networks
from inventory.values import AddressRange

if TYPE_CHECKING:
    from bob.clients.consul import Consul
    from inventory import Cluster
    from inventory.model import VmNetwork

PROJECT_TAG = "bob-project"

Hosts = Sequence[Mapping[str, Any]]
"""The facts that the `compute` service publishes about each host."""


@dataclass(frozen=True)
class Network:
    """A VM network. `vlan` is None if flat. With `site_dhcp`, Bob assigns no addresses."""

    id: str
    name: str
    vlan: int | None
    subnet: IPv4Network | None
    ranges: tuple[AddressRange, ...] = ()
    gateway: IPv4Address | None = None
    site_dhcp: bool = False
    external: str = ""
    """For a project's private network, the id of the network that provides its floating IPs."""


def compute_hosts(consul: Consul) -> Hosts:
    """Read the facts that the `compute` service publishes about each host."""
    return [json.loads(entry.value) for entry in consul.kv.list(COMPUTE_HOSTS)]


def router(hosts: Hosts) -> str:
    """Return the hosts' default gateway, or "" if they have none."""
    return str(next((host["gateway"] for host in hosts if host["gateway"]), ""))


def refuse_wrong_addresses(consul: Consul, wanted: Cluster) -> None:
    """Raise `UsageError` if the inventory's range for VMs contains the hosts' gateway."""
    if wanted.free_addresses:
        site_of(wanted, router(compute_hosts(consul)))


def resolvers(hosts: Hosts) -> tuple[str, ...]:
    """Return the site's name servers."""
    return next((tuple(host["resolvers"]) for host in hosts if host["resolvers"]), ())


def listed(cloud: Cloud) -> list[Network]:
    """List the provider networks, the flat one first."""
    subnets = {each.network_id: each for each in cloud.network.subnets(ip_version=4)}
    found = cloud.network.networks(provider_physical_network=PHYSICAL)
    return sorted((_network(each, subnets.get(each.id)) for each in found), key=_order)


def default(networks: Sequence[Network], cluster: Cluster) -> Network | None:
    """Return the network that `bob launch` uses by default."""
    vlan = cluster.vm_network.vlan if cluster.vm_network else None
    return next((each for each in networks if each.vlan == vlan), None)


def of_project(cloud: Cloud) -> tuple[list[Network], bool]:
    """Return the networks visible to a login, and whether guests need software checksums.

    The project's own network comes first.
    """
    project = cloud.current_project_id
    subnets = {each.network_id: each for each in cloud.network.subnets(ip_version=4)}
    found, checksums = list[Network](), False
    for each in cloud.network.networks():
        network = _network(each, subnets.get(each.id))
        if each.project_id == project and PROJECT_TAG in each.tags:
            routers = cloud.network.routers(project_id=project, name=each.name)
            gateway = next((router.external_gateway_info for router in routers), None) or {}
            found.insert(0, replace(network, external=gateway.get("network_id", "")))
            checksums = guest.FINISHED in each.tags
        else:
            found.append(network)
    return found, checksums


def choose(cloud: Cloud, cluster: Cluster, name: str) -> Network:
    """Return the network with this name or id, or the default for "". Raises `UsageError`."""
    networks = listed(cloud)
    return named(networks if name else list(filter(None, [default(networks, cluster)])), name)


def named(networks: Sequence[Network], name: str) -> Network:
    """Return the network with this name or id, or the first for "". Raises `UsageError`."""
    if not networks:
        raise UsageError("the cloud has no network yet", cure="Run: bob deploy cloud")
    found = [each for each in networks if name in (each.name, each.id)] if name else networks[:1]
    if len(found) > 1:
        ids = ", ".join(each.id for each in found)
        raise UsageError(
            f"{len(found)} networks are named {name}", cure=f"Use one of the ids: {ids}"
        )
    if not found:
        known = ", ".join(each.name for each in networks)
        raise UsageError(f"there is no network {name!r}", cure=f"Available: {known}.")
    return found[0]


def conflicts(
    wanted: VmNetwork, others: Sequence[Network], cluster: Cluster, hosts: Hosts, vip: str
) -> Iterator[str]:
    """Yield the reasons why `wanted` cannot be added alongside `others`."""
    subnets, addresses = vm_networks.taken(cluster)
    for other in others:
        if other.name == wanted.name:
            yield f"the network {other.name} already exists"
        if other.vlan == wanted.vlan:
            yield f"VLAN {wanted.vlan} is in use by the network {other.name}"
        if other.subnet and other.subnet not in subnets.values():
            subnets[f"the network {other.name}"] = other.subnet
    for host in hosts:
        if wanted.vlan in host.get("vlans", ()):
            yield f"VLAN {wanted.vlan} is in use by the host {host['name']} itself"
        if not host.get("trunk", True):
            yield (
                f"{host['name']} has no trunk for VMs: run bob deploy cloud if an older Bob set it "
                "up, or else give it a vm_nic that is no VLAN interface"
            )
    addresses |= {IPv4Address(vip): "the VIP"} if vip else {}
    yield from (reason for _, reason in vm_networks.faults(wanted, subnets, addresses))


def add(cloud: Cloud, wanted: VmNetwork, cluster: Cluster, hosts: Hosts, vip: str) -> Network:
    """Create a VLAN network, or resume creating it. Raises `UsageError` before any change."""
    names = {node.name for node in cluster.nodes}
    members = [host for host in hosts if host["name"] in names]
    if any("trunk" not in host for host in members):
        raise UsageError(
            "this cloud was deployed before Bob supported VLANs", cure="Update it: bob deploy cloud"
        )
    networks = listed(cloud)
    same = next((each for each in networks if _is_begun(each, wanted)), None)
    others = [each for each in networks if each is not same]
    if reasons := list(conflicts(wanted, others, cluster, members, vip)):
        raise UsageError(
            f"the network {wanted.name} cannot be added; nothing was changed:\n  "
            + "\n  ".join(reasons),
            cure="See the others: bob network ls",
        )
    if same and same.subnet:
        return same
    ident = same.id if same else _create(cloud, wanted)
    if wanted.range:
        cloud.network.create_subnet(
            name=wanted.name,
            network_id=ident,
            ip_version=4,
            cidr=str(wanted.subnet),
            is_dhcp_enabled=False,  # the site may run a DHCP server there: see ADR 30
            allocation_pools=[{"start": str(wanted.range.first), "end": str(wanted.range.last)}],
            gateway_ip=str(wanted.router) if wanted.router else None,
            dns_nameservers=list(map(str, wanted.dns or resolvers(hosts))),
        )
    return next(each for each in listed(cloud) if each.id == ident)


def users(cloud: Cloud, network: Network) -> list[Any]:
    """Return the network's ports that are in use."""
    ports = cloud.network.ports(network_id=network.id)
    return [port for port in ports if port.name != VIP_PORT and not site_dhcp.is_left_over(port)]


def refuse_removal(cloud: Cloud, network: Network, cluster: Cluster) -> None:
    """Raise unless the network is unused, and Bob would not create it again."""
    if default([network], cluster):
        raise UsageError(
            f"{network.name} is the default network of the inventory",
            cure="Set another vm_network in cluster.yaml, then: bob apply",
        )
    if ports := users(cloud, network):
        servers = {each.id: each.name for each in cloud.compute.servers(all_projects=True)}
        names = sorted(servers.get(port.device_id, f"port {port.id}") for port in ports)
        raise Permanent(
            f"{network.name} is in use by {', '.join(names)}; nothing was changed",
            cure="Remove these first: bob vm rm NAME",
        )


def remove(cloud: Cloud, network: Network) -> None:
    """Delete a network and Bob's leftover ports. Neutron refuses if any other port exists."""
    for port in list(cloud.network.ports(network_id=network.id)):
        if port.name == VIP_PORT or site_dhcp.is_left_over(port):
            cloud.network.delete_port(port)
    cloud.network.delete_network(network.id)


def check_addresses(cloud: Cloud, network: Network, count: int) -> None:
    """Raise `Permanent` if the network has fewer than `count` free addresses."""
    if network.site_dhcp:
        return
    ports = cloud.network.ports(network_id=network.id, fields="fixed_ips")
    taken = [each["ip_address"] for port in ports for each in port.fixed_ips]
    used = [IPv4Address(each) for each in taken if ":" not in each]
    total = sum(map(len, network.ranges))
    left = total - sum(address in pool for address in used for pool in network.ranges)
    if left < count:
        what = f"only {left} of {total} addresses are" if left else "no address is"
        more = (
            f"extend its range: openstack subnet set {network.name} --allocation-pool …"
            if network.vlan
            else "extend free_addresses: bob apply -f cluster.yaml"
        )
        raise Permanent(f"{what} left for VMs", cure=f"Remove one (bob vm ls), or {more}")


def _order(network: Network) -> int:
    return network.vlan or 0


def _network(found: Any, subnet: Any) -> Network:
    vlan = found.provider_segmentation_id if found.provider_network_type == "vlan" else None
    if subnet is None:
        cidr = site_dhcp.subnet_of(found.description or "")
        return Network(found.id, found.name, vlan, cidr, site_dhcp=cidr is not None)
    pools = (AddressRange.parse(f"{p['start']}-{p['end']}") for p in subnet.allocation_pools)
    gateway = IPv4Address(subnet.gateway_ip) if subnet.gateway_ip else None
    return Network(found.id, found.name, vlan, IPv4Network(subnet.cidr), tuple(pools), gateway)


def _is_begun(known: Network, wanted: VmNetwork) -> bool:
    """Return whether `known` is the wanted network, either complete or lacking its subnet."""
    if (known.name, known.vlan) != (wanted.name, wanted.vlan):
        return False
    if wanted.range is None:
        return known.site_dhcp and known.subnet == wanted.subnet
    same = (wanted.subnet, (wanted.range,), wanted.router)
    return known.subnet is None or (known.subnet, known.ranges, known.gateway) == same


def _create(cloud: Cloud, wanted: VmNetwork) -> str:
    """Create the VLAN network in Neutron and return its id.

    Nova rejects a network with port security but no subnet, so on a site-DHCP network each port
    enables it individually. Other projects could skip that, so such a network is not shared.
    """
    ranged = wanted.range is not None
    made = cloud.network.create_network(
        name=wanted.name,
        description="" if ranged else site_dhcp.description(wanted.subnet),
        is_shared=ranged,
        is_router_external=ranged,
        is_port_security_enabled=ranged,
        provider_network_type="vlan",
        provider_physical_network=PHYSICAL,
        provider_segmentation_id=wanted.vlan,
    )
    return str(made.id)
