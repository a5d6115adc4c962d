"""Site-to-site IPsec from a project's router, through Neutron's VPNaaS."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, ip_network

from bob.errors import UsageError
from bob.project_services import features
from bob.project_services.tenant import Tenant, check_name, ipv4, named

CONNECTIONS, SERVICES, ENDPOINTS = (
    "vpn/ipsec-site-connections",
    "vpn/vpnservices",
    "vpn/endpoint-groups",
)
IKE, ESP, OWN = "vpn/ikepolicies", "vpn/ipsecpolicies", "bob-vpn"
CIPHERS = {"encryption_algorithm": "aes-256", "auth_algorithm": "sha256", "pfs": "group14"}
PROPOSAL = "IKEv2, AES-256, SHA-256 and DH group 14 (aes256-sha256-modp2048) for both IKE and ESP"
SHORTEST_KEY, LONGEST_KEY, MOST_SUBNETS = 16, 255, 20


@dataclass(frozen=True)
class Site:
    """A connection. `address` and `subnets` are this end's; `state` is up, down or off."""

    id: str
    name: str
    project: str
    state: str
    address: str
    subnets: list[str]
    peer: str
    peer_subnets: list[str]


def listed(tenant: Tenant) -> list[Site]:
    """List the connections."""
    if not (links := tenant.own(CONNECTIONS)):
        return []
    services = {each["id"]: each for each in tenant.own(SERVICES)}
    groups = {each["id"]: each["endpoints"] for each in tenant.own(ENDPOINTS)}
    cidrs = {each["id"]: each["cidr"] for each in tenant.own("subnets")}
    return [
        Site(
            each["id"],
            each["name"],
            each["project_id"],
            "off" if not each["admin_state_up"] else "up" if each["status"] == "ACTIVE" else "down",
            service["external_v4_ip"] or "",
            [
                cidrs.get(e, "")
                for e in groups.get(each["local_ep_group_id"], [service["subnet_id"]])
            ],
            each["peer_address"],
            groups.get(each["peer_ep_group_id"]) or each["peer_cidrs"],
        )
        for each in sorted(links, key=lambda link: link["name"])
        if (service := services.get(each["vpnservice_id"]))
    ]


def parse(peer: str, subnets: str, key: str) -> list[IPv4Network]:
    """Check a new connection's input, and return the peer's subnets. Raises `UsageError`."""
    try:
        address = IPv4Address(peer)
        found = [IPv4Network(each) for each in subnets.replace(",", " ").split()]
    except ValueError as error:
        cure = "Give the peer's IPv4 address, and its subnets like 192.168.1.0/24."
        raise UsageError(f"bad peer or subnet: {error}", cure=cure) from None
    if not 0 < len(found) <= MOST_SUBNETS:
        raise UsageError(f"give 1 to {MOST_SUBNETS} subnets of the other site")
    if not SHORTEST_KEY <= len(key) <= LONGEST_KEY or not (key.isascii() and key.isprintable()):
        what = f"the pre-shared key must have {SHORTEST_KEY} to {LONGEST_KEY} ASCII characters"
        raise UsageError(what, cure="Generate one: openssl rand -hex 24")
    refuse_overlap(found, {f"{address}/32": "the peer's own address"})
    return found


def refuse_overlap(wanted: Sequence[IPv4Network], taken: Mapping[str, str]) -> None:
    """Raise `UsageError` if subnets overlap each other, or those `taken`. Pure."""
    known = dict(taken)
    for each in wanted:
        for other, whose in known.items():
            if (network := ip_network(other, strict=False)).version == 4 and each.overlaps(network):
                cure = "A router cannot tell them apart. Renumber one, or name smaller subnets."
                raise UsageError(f"{each} overlaps {other}, {whose}", cure=cure)
        known[str(each)] = "which is given too"


def connect(
    tenant: Tenant, name: str, peer: str, subnets: str, key: str, peer_id: str, router: str
) -> None:
    """Connect all subnets of a router to another site."""
    check_name(name)
    remote = parse(peer, subnets, key)
    tenant.require(features.VPN)
    ident, others = tenant.router(router)["id"], listed(tenant)
    if any(each.name == name for each in others):
        raise UsageError(f"the VPN {name} already exists", cure=f"bob vpn disconnect {name}")
    local = [ipv4(each)["subnet_id"] for each in tenant.interfaces(ident)]
    taken = {tenant.get("subnets", each)["cidr"]: "a subnet of the project" for each in local}
    taken |= {
        each["cidr"]: "a network of the cloud" for each in tenant.visible("subnets", shared="true")
    }
    refuse_overlap(
        remote, taken | {e: f"behind {site.name}" for site in others for e in site.peer_subnets}
    )
    with ExitStack() as undo:
        undo.callback(_prune, tenant)
        known = (each for each in tenant.own(SERVICES, router_id=ident) if not each["subnet_id"])
        service = next(known, None) or tenant.create(SERVICES, name=OWN, router_id=ident)
        ends = (("subnet", local), ("cidr", [*map(str, remote)]))
        near, far = (tenant.create(ENDPOINTS, name=OWN, type=kind, endpoints=e) for kind, e in ends)
        tenant.create(
            CONNECTIONS,
            name=name,
            vpnservice_id=service["id"],
            ikepolicy_id=tenant.ensure(IKE, OWN, ike_version="v2", **CIPHERS)["id"],
            ipsecpolicy_id=tenant.ensure(ESP, OWN, **CIPHERS)["id"],
            local_ep_group_id=near["id"],
            peer_ep_group_id=far["id"],
            peer_address=peer,
            peer_id=peer_id or peer,
            psk=key,
        )
        undo.pop_all()
    made = next(each for each in listed(tenant) if each.name == name)
    tenant.say(f"On the peer, connect to {made.address} for {', '.join(made.subnets)}: {PROPOSAL}.")


def disconnect(tenant: Tenant, name: str) -> None:
    """Delete a connection, and what Bob has created for it alone."""
    tenant.require(features.VPN)
    tenant.delete(CONNECTIONS, named(tenant.own(CONNECTIONS), name, "VPN")["id"])
    _prune(tenant)


def _prune(tenant: Tenant) -> None:
    used = {
        value for e in tenant.own(CONNECTIONS) for key, value in e.items() if key.endswith("_id")
    }
    for path in (ENDPOINTS, SERVICES, IKE, ESP):
        for each in tenant.own(path):
            if each["name"] == OWN and each["id"] not in used:
                with suppress(UsageError):  # a new connection has just begun to use it
                    tenant.delete(path, each["id"])
