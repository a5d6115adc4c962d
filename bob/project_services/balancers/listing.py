"""Load balancers as `bob lb` and the web console show them."""

from __future__ import annotations

from dataclasses import dataclass

from bob.clients.openstack import BALANCER, Json
from bob.project_services.balancers import bodies
from bob.project_services.tenant import Tenant, named

STATES = {"ONLINE": "up", "ERROR": "down", "OFFLINE": "off", "NO_MONITOR": "unchecked"}
WORDS = {value: key for key, value in (bodies.ALGORITHMS | bodies.PROTOCOLS).items()} | {
    "HTTPS": "tcp"
}


@dataclass(frozen=True)
class Member:
    """A member. `name` is its VM's, or its address."""

    name: str
    address: str
    port: int
    state: str


@dataclass(frozen=True)
class Route:
    """Where a port sends requests. The default route has the `name` ""."""

    name: str
    algorithm: str
    members: list[Member]


@dataclass(frozen=True)
class Port:
    """A listener. `max_connections` is 0 without a limit."""

    port: int
    protocol: str
    max_connections: int
    sources: list[str]
    routes: list[Route]
    statistics: dict[str, int]


@dataclass(frozen=True)
class LoadBalancer:
    """A load balancer. `address` is its floating IP, or else its `vip`."""

    id: str
    name: str
    project: str
    state: str
    address: str
    vip: str
    ports: list[Port]


def _state(item: Json) -> str:
    if item["provisioning_status"] != "ACTIVE":
        return "failed" if item["provisioning_status"] == "ERROR" else "changing"
    if item["operating_status"] == "OFFLINE" and item["admin_state_up"]:
        return "unchecked"
    return STATES.get(item["operating_status"]) or str(item["operating_status"]).lower()


def listed(tenant: Tenant, name: str = "", *, details: bool = True) -> list[LoadBalancer]:
    """List all load balancers, or the named one. Routes and statistics are `details`."""
    found = sorted(tenant.own("loadbalancers"), key=lambda each: each["name"])
    if not (found := [named(found, name, "load balancer")] if name else found):
        return []
    floating = {each["port_id"]: each["floating_ip_address"] for each in tenant.own("floatingips")}
    listeners = sorted(tenant.own("listeners"), key=lambda each: each["protocol_port"])
    return [
        LoadBalancer(
            each["id"],
            each["name"],
            each["project_id"],
            _state(each),
            floating.get(each["vip_port_id"]) or each["vip_address"],
            each["vip_address"],
            [
                _port(tenant, e, details)
                for e in listeners
                if e["loadbalancers"][0]["id"] == each["id"]
            ],
        )
        for each in found
    ]


def _port(tenant: Tenant, listener: Json, details: bool) -> Port:
    routes, statistics = [], {}
    if details:
        policies = (tenant.get("l7policies", each["id"]) for each in listener["l7policies"])
        pools = [(each["name"] or each["id"], each["redirect_pool_id"]) for each in policies]
        routes = [
            _route(tenant, name, e) for name, e in (*pools, ("", listener["default_pool_id"])) if e
        ]
        statistics = tenant.send(BALANCER, "GET", f"listeners/{listener['id']}/stats")["stats"]
    limits = max(listener["connection_limit"], 0), listener["allowed_cidrs"] or []
    return Port(listener["protocol_port"], WORDS[listener["protocol"]], *limits, routes, statistics)


def _route(tenant: Tenant, name: str, pool: str) -> Route:
    members = (
        Member(
            each["name"] or each["address"], each["address"], each["protocol_port"], _state(each)
        )
        for each in tenant.visible(f"pools/{pool}/members")
    )
    algorithm = WORDS[tenant.get("pools", pool)["lb_algorithm"]]
    return Route(name, algorithm, sorted(members, key=lambda each: each.name))
