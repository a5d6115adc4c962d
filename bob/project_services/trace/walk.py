"""Follows a packet across subnets and routers, with their address translation. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, ip_network
from itertools import islice

from bob.clients.openstack import Json
from bob.errors import UsageError
from bob.project_services import forwarding
from bob.project_services.tenant import ROUTER_PORTS, ipv4, named
from bob.project_services.trace import filters
from bob.project_services.trace.model import PASS, STOP, UNKNOWN, Hop, Packet, Topology, within
from bob.vms import rules

MOST_HOPS = 40
SITE = "your network"


def parse_port(text: str) -> tuple[str, int]:
    """Parse one port like 53/udp into its protocol and number. Raises `UsageError`."""
    first, *more = rules.parse(text, "")
    if more or (first.first != first.last and first.protocol != "icmp"):
        raise UsageError("a trace follows one port", cure="Write 443, 53/udp or ping.")
    return first.protocol, first.first


def _nics(known: Topology, name: str) -> list[Json]:
    """Return the ports of a VM or load balancer, or [] for an address. Raises `UsageError`."""
    with suppress(ValueError):
        IPv4Address(name)
        return []
    devices = ({"id": ident, "name": its} for ident, its in known.names.items())
    ident = named(devices, name, "VM or load balancer")["id"]
    if not (found := [each for each in known.ports.values() if each["device_id"] == ident]):
        raise UsageError(f"Neutron knows no address of {name}", cure="Give its address.")
    return found


def hops(known: Topology, source: str, target: str, service: tuple[str, int]) -> list[Hop]:
    """Trace a connection between two names or addresses. Hops may follow one that stops it."""
    starts, ends, walk = _nics(known, source), _nics(known, target), Walk(known)
    if len(same := [e for e in known.ports.values() if ipv4(e)["ip_address"] == source]) == 1:
        starts = [each for each in same if each["device_id"] in known.names]
    near = {each["network_id"] for each in ends}
    start = min(starts, key=lambda each: each["network_id"] not in near, default=None)
    packet = Packet(ipv4(start)["ip_address"] if start else source, target, *service)
    if ends:
        if not (aimed := walk.aim(start, ends, packet)):
            why = f"it has no floating IP, and that port is not forwarded (bob vm forward {target})"
            return [Hop(f"the route to {target}", STOP, why)]
        packet = aimed
    found = list(
        islice(walk.leave(start, packet) if start else walk.enter(packet, ends), MOST_HOPS)
    )
    return found + [Hop("the routers", STOP, "their routes form a loop")] * (
        len(found) == MOST_HOPS
    )


def _next_hop(routes: Iterable[Json], target: str) -> str:
    found = [each for each in routes if within(target, each["destination"])]
    found.sort(key=lambda each: ip_network(each["destination"], strict=False).prefixlen)
    return str(found[-1]["nexthop"]) if found else ""


@dataclass(frozen=True)
class Walk:
    """The steps of a trace. Each yields its own hops, and then those of the next step."""

    known: Topology

    def _subnet(self, port: Json) -> Json:
        return self.known.subnets[ipv4(port)["subnet_id"]]

    def _interfaces(self, **wanted: str) -> list[Json]:
        found = (e for e in self.known.ports.values() if e["device_owner"] in ROUTER_PORTS)
        return [
            e for e in found if wanted.items() <= e.items() and e["device_id"] in self.known.routers
        ]

    def _routers(self, port: Json) -> set[str]:
        return {each["device_id"] for each in self._interfaces(network_id=port["network_id"])}

    def _tunnel(self, project: str, inside: str, outside: str) -> Hop | None:
        for each in self.known.sites:
            ends = ((inside, each.subnets), (outside, each.peer_subnets))
            if each.project == project and all(
                any(within(a, e) for e in cidrs) for a, cidrs in ends
            ):
                return Hop(
                    f"the VPN {each.name}",
                    PASS if each.state == "up" else STOP,
                    f"it is {each.state}",
                )
        return None

    def aim(self, start: Json | None, ends: Sequence[Json], packet: Packet) -> Packet | None:
        """Address a packet to a VM as its sender would: directly, else by a floating IP."""
        for end in ends:
            address = ipv4(end)["ip_address"]
            if start:
                own = self._routers(start)
                routes = [
                    *self._subnet(start)["host_routes"],
                    *(r for e in own for r in self.known.routers[e]["routes"]),
                ]
                near = start["network_id"] == end["network_id"] or own & self._routers(end)
                direct = bool(near or _next_hop(routes, address))
            else:
                direct = bool(self._tunnel(end["project_id"], address, packet.source))
            if direct or self.known.is_physical(self._subnet(end)):
                return replace(packet, target=address)
        idents = {each["id"] for each in ends}
        for each in self.known.floating:
            if each["port_id"] in idents:
                return replace(packet, target=each["floating_ip_address"])
        for it in forwarding.of(self.known.floating):
            if it.port in idents and it.takes(
                outside := it.outside + packet.port - it.inside, packet.protocol
            ):
                return replace(packet, target=it.address, port=outside)
        return None

    def _at_port(self, port: Json, direction: str, packet: Packet) -> Hop:
        name = self.known.name(port)
        if port["id"] in self.known.listeners and direction == "ingress":
            return filters.listener(name, self.known.listeners[port["id"]], packet)
        if port["id"] not in self.known.listeners and port["status"] != "ACTIVE":
            return Hop(name, STOP, "it is stopped, or its port is down")
        return filters.security_groups(self.known, port, direction, packet)

    def leave(self, port: Json, packet: Packet) -> Iterator[Hop]:
        """Send from a VM."""
        yield self._at_port(port, "egress", packet)
        subnet = self._subnet(port)
        via = _next_hop(subnet["host_routes"], packet.target)
        yield from self._cross(subnet, packet, via, port.get("binding:host_id", ""))

    def enter(self, packet: Packet, ends: Sequence[Json] = ()) -> Iterator[Hop]:
        """Come from the site's network, or through a tunnel."""
        for port in self._interfaces():
            meant = not ends or any(port["network_id"] == each["network_id"] for each in ends)
            if (
                meant
                and within(packet.target, self._subnet(port)["cidr"])
                and (tunnel := self._tunnel(port["project_id"], packet.target, packet.source))
            ):
                yield tunnel
                yield from self._route(self.known.routers[port["device_id"]], None, packet)
                return
        found = (e for e in self.known.subnets.values() if within(packet.target, e["cidr"]))
        subnet = next(filter(self.known.is_physical, found), None)
        if not subnet or not within(packet.source, subnet["cidr"]):
            yield Hop(SITE, UNKNOWN, f"your router must forward {packet.source} to {packet.target}")
            if subnet and not subnet["gateway_ip"]:
                yield Hop(self._title(subnet), STOP, "it has no gateway, so replies have no route")
        if subnet:
            yield from self._cross(subnet, packet)

    def _title(self, subnet: Json) -> str:
        network = self.known.networks.get(subnet["network_id"], {})
        is_vlan = network.get("provider:network_type") == "vlan"
        tag = f" (VLAN {network['provider:segmentation_id']})" if is_vlan else ""
        return f"the network {network.get('name') or subnet['cidr']}{tag}"

    def _cross(self, subnet: Json, packet: Packet, via: str = "", host: str = "") -> Iterator[Hop]:
        """Cross a subnet from `host`, to the target or to a gateway."""
        known, place, is_near = (
            self.known,
            self._title(subnet),
            within(packet.target, subnet["cidr"]),
        )
        if not (address := packet.target if is_near else via or subnet["gateway_ip"]):
            yield Hop(place, STOP, f"it has no gateway, so there is no route to {packet.target}")
            return
        port, is_physical = known.holder(subnet["network_id"], address), known.is_physical(subnet)
        floating = [
            e for e in known.floating if is_physical and e["floating_ip_address"] == address
        ]
        if floating and (router := known.routers.get(floating[0]["router_id"])):
            yield from self._route(router, None, packet)
        elif floating or not (port or is_physical):
            yield Hop(place, STOP, f"no {'VM' if is_near else 'router'} has the address {address}")
        elif not port:
            unknown = Hop(SITE, UNKNOWN, f"the firewall of {address} is not known")
            yield from [unknown] if is_near else self.enter(packet)
        elif port["device_id"] in known.routers and not is_near:
            yield from self._route(known.routers[port["device_id"]], port, packet)
        else:
            vlan = known.networks.get(subnet["network_id"], {}).get("provider:segmentation_id") or 0
            hosts = tuple(sorted({host, port.get("binding:host_id") or ""} - {""}))
            yield Hop(place, PASS, f"{address} is on it", vlan if is_physical else None, hosts)
            yield self._at_port(port, "ingress", packet)
            if not is_near:
                yield Hop(known.name(port), UNKNOWN, f"{known.name(port)} must forward it")

    def _route(self, router: Json, entry: Json | None, packet: Packet) -> Iterator[Hop]:
        """Pass a router, from the interface `entry` or from outside."""
        place, sent = f"the router {router['name']}", packet
        own = [each for each in self.known.floating if each["router_id"] == router["id"]]
        if not router["admin_state_up"]:
            yield Hop(place, STOP, "it is disabled")
        for each in (e for e in own if e["floating_ip_address"] == sent.target):
            if not (inner := self._translated(each, packet)):
                yield Hop(place, STOP, f"it forwards no port {packet.port} of {packet.target}")
                return
            packet, number = inner, f":{inner.port}" * (inner.port != sent.port)
            yield Hop(place, PASS, f"it translates {sent.target} to {inner.target}{number}")
        via, interfaces = (
            _next_hop(router["routes"], packet.target),
            self._interfaces(device_id=router["id"]),
        )
        ways = (
            e
            for to in filter(None, (packet.target, via))
            for e in interfaces
            if within(to, self._subnet(e)["cidr"])
        )
        out = next(ways, None)
        # FWaaS stops at the first policy that decides, and that of the way out comes first.
        chains = [
            self.known.chains[e["id"]][d]
            for e, d in ((out, "in"), (entry, "out"))
            if e and e["id"] in self.known.chains
        ]
        if chains:
            yield filters.firewall(
                router["name"], [rule for each in chains for rule in each], packet
            )
        gateway = router["external_gateway_info"] or {}
        outside = ipv4({"fixed_ips": gateway.get("external_fixed_ips", ())})
        shared = outside["ip_address"] if outside and gateway["enable_snat"] else packet.source
        masks = (e["floating_ip_address"] for e in own if e["fixed_ip_address"] == packet.source)
        masked = replace(packet, source=next(masks, shared))
        if out:
            yield from self._cross(
                self._subnet(out), masked if entry and packet != sent else packet, via
            )
        elif tunnel := self._tunnel(router["project_id"], packet.source, packet.target):
            yield from (tunnel, Hop("the other site", UNKNOWN, "the other site must admit it"))
        elif outside:
            yield Hop(place, PASS, f"it sends it out from {masked.source}")
            subnet = self.known.subnets.get(outside["subnet_id"])
            yield from self._cross(subnet, masked, via) if subnet else self.enter(masked)
        else:
            yield Hop(place, STOP, f"it has no route to {packet.target}, and no external network")

    def _translated(self, floating: Json, packet: Packet) -> Packet | None:
        if floating["fixed_ip_address"]:
            return replace(packet, target=floating["fixed_ip_address"])
        for each in forwarding.of([floating]):
            if each.takes(packet.port, packet.protocol) and each.port in self.known.ports:
                address = ipv4(self.known.ports[each.port])["ip_address"]
                return replace(
                    packet, target=address, port=each.inside + packet.port - each.outside
                )
        return None
