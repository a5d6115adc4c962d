"""Reads what a trace needs, and tests the VLANs on its way."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from bob.errors import BobError
from bob.project_services import features, firewalls
from bob.project_services.tenant import Tenant, ipv4
from bob.project_services.trace import walk
from bob.project_services.trace.model import STOP, UNKNOWN, Hop, Topology, Trace
from bob.project_services.vpn import sites

Probe = Callable[[int, Sequence[str]], bool]


def topology(tenant: Tenant) -> Topology:
    """Read a project's resources, with the networks that it shares."""
    subnets, networks = (
        {each["id"]: each for each in tenant.own(path) + tenant.visible(path, shared="true")}
        for path in ("subnets", "networks")
    )
    routers, groups = (
        {e["id"]: e for e in tenant.own(path)} for path in ("routers", "security-groups")
    )
    ports = {each["id"]: each for each in tenant.ports if ipv4(each)["subnet_id"] in subnets}
    has_balancers = any(each["device_owner"] == "Octavia" for each in ports.values())
    balancers, listeners = (
        tenant.own(e) if has_balancers else [] for e in ("loadbalancers", "listeners")
    )
    return Topology(
        ports,
        subnets,
        networks,
        routers,
        groups,
        tenant.own("floatingips"),
        {e["id"]: e["name"] for e in tenant.vms} | {f"lb-{e['id']}": e["name"] for e in balancers},
        firewalls.chains(tenant) if tenant.offers(features.FIREWALL) else {},
        {
            b["vip_port_id"]: [e for e in listeners if e["loadbalancers"][0]["id"] == b["id"]]
            for b in balancers
        },
        sites.listed(tenant) if tenant.offers(features.VPN) else (),
    )


def trace(
    tenant: Tenant, source: str, target: str, service: tuple[str, int], probe: Probe | None = None
) -> Trace:
    """Trace a connection. Only the operator's trace has a `probe`, and names hosts."""
    found = Trace.of(walk.hops(topology(tenant), source, target, service)).hops
    return Trace.of([tested(each, probe) if probe else replace(each, hosts=()) for each in found])


def tested(hop: Hop, probe: Probe) -> Hop:
    """Return a hop with the result of sending frames between its hosts."""
    if hop.vlan is None or len(hop.hosts) < 2:
        return hop
    between = f"between {' and '.join(hop.hosts)}"
    try:
        if probe(hop.vlan, hop.hosts):
            return replace(hop, why=f"frames pass {between}")
    except BobError as error:
        return replace(hop, result=UNKNOWN, why=f"it cannot be tested {between}: {error.message}")
    return replace(hop, result=STOP, why=f"your switch does not carry it {between}")
