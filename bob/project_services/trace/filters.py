"""What a security group, a router's firewall or a listener does with a packet. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from bob.clients.openstack import Json
from bob.project_services.firewalls import Rule
from bob.project_services.trace.model import PASS, STOP, UNKNOWN, Hop, Packet, Topology, within
from bob.vms.rules import LAST_PORT, PROTOCOLS

ECHO = 8


def _service(packet: Packet) -> str:
    return "ping" if packet.protocol == "icmp" else f"{packet.port}/{packet.protocol}"


def _covers(rule: Json, packet: Packet) -> bool:
    if PROTOCOLS.get(rule["protocol"], rule["protocol"]) not in ("any", packet.protocol):
        return False
    if packet.protocol == "icmp":
        return rule["port_range_min"] in (None, ECHO)
    return bool(
        (rule["port_range_min"] or 0) <= packet.port <= (rule["port_range_max"] or LAST_PORT)
    )


def security_groups(known: Topology, port: Json, direction: str, packet: Packet) -> Hop:
    """Judge a packet's `ingress` or `egress` at a VM."""
    name, is_in = known.name(port), direction == "ingress"
    place, other = f"the firewall of {name}", packet.source if is_in else packet.target
    if not port["port_security_enabled"]:
        return Hop(place, PASS, "port security is off")
    holders = (
        e for e in known.ports.values() if any(a["ip_address"] == other for a in e["fixed_ips"])
    )
    its_groups = {None, *(group for each in holders for group in each["security_groups"])}
    what = f"{_service(packet)} {'from' if is_in else 'to'} {other}"
    found = Hop(
        place, STOP, f"no rule allows {what}" + f" (bob vm open {name} {_service(packet)})" * is_in
    )
    for group in filter(None, map(known.groups.get, port["security_groups"])):
        for rule in group["security_group_rules"]:
            if (rule["direction"], rule["ethertype"]) != (direction, "IPv4") or not _covers(
                rule, packet
            ):
                continue
            if rule.get("remote_address_group_id"):
                found = Hop(
                    place, UNKNOWN, f"{other} must be in an address group of {group['name']}"
                )
            elif within(other, rule["remote_ip_prefix"]) and rule["remote_group_id"] in its_groups:
                return Hop(place, PASS, f"the group {group['name']} allows {what}")
    return found


def firewall(router: str, chain: Sequence[Json], packet: Packet) -> Hop:
    """Judge a packet by the first rule that matches."""
    place = f"the firewall of the router {router}"
    for each in chain:
        ports = [*map(int, (each["destination_port"] or f"0:{LAST_PORT}").split(":"))]
        if (
            each["protocol"] in (None, packet.protocol)
            and ports[0] <= packet.port <= ports[-1]
            and within(packet.source, each["source_ip_address"])
            and within(packet.target, each["destination_ip_address"])
        ):
            rule = Rule.of(each)
            if each.get("source_port"):
                return Hop(place, UNKNOWN, f"rule {rule.id} depends on the source port")
            match = f"{rule.ports} from {rule.source} to {rule.destination}"
            why = f"rule {rule.id}, {rule.action} {match}"
            return Hop(place, PASS if rule.action == "allow" else STOP, why)
    return Hop(place, STOP, "no rule matches")


def listener(name: str, listeners: Sequence[Json], packet: Packet) -> Hop:
    """Judge a packet at a load balancer."""
    place = f"the load balancer {name}"
    if packet.protocol == "icmp":
        return Hop(place, PASS, "it answers ping")
    for each in listeners:
        if (each["protocol_port"], "tcp", each["admin_state_up"]) == (
            packet.port,
            packet.protocol,
            True,
        ):
            if any(within(packet.source, cidr) for cidr in each["allowed_cidrs"] or [None]):
                return Hop(place, PASS, f"it listens on {packet.port}")
            return Hop(place, STOP, f"it admits only {', '.join(each['allowed_cidrs'])}")
    return Hop(place, STOP, f"it does not listen on {_service(packet)}")
