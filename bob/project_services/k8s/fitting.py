"""Checks that a cluster fits its project's network and quota."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from bob.clients.openstack import BALANCER, COMPUTE, VOLUME
from bob.errors import UsageError
from bob.identity import departments
from bob.project_services import routers
from bob.project_services.k8s.records import Cluster, Spec
from bob.project_services.tenant import Tenant, ipv4, named
from sidecars.k8s.records import Network

UNITS = {
    "cores": "cores",
    "memory": "MiB of memory",
    "disk": "GiB of disk",
    "instances": "VMs",
    "addresses": "floating IPs",
    "balancers": "load balancers",
}


def network(tenant: Tenant, name: str) -> Network:
    """Return the named, or else the first, of the project's networks behind a router."""
    own = {each["id"]: each for each in tenant.own("networks")}
    wanted = {named(own.values(), name, "network")["id"]} if name else own.keys()
    for port in (each for each in tenant.interfaces() if each["network_id"] in wanted):
        if router := tenant.uplink(ident := ipv4(port)["subnet_id"]):
            subnet, its = tenant.get("subnets", ident), own[port["network_id"]]
            dhcp = (ipv4(e) for e in tenant.ports if e["device_owner"] == "network:dhcp")
            resolvers = subnet["dns_nameservers"] or [
                e["ip_address"] for e in dhcp if e["subnet_id"] == ident
            ]
            external = router["external_gateway_info"]["network_id"]
            return Network(its["id"], ident, subnet["cidr"], external, its["mtu"], resolvers)
    cure = "Use a project of bob project add: --project"
    raise UsageError("a cluster needs a project's own network, behind a router", cure=cure)


def check_router(tenant: Tenant, floating_ip: str) -> None:
    """Raise `UsageError` unless a host routes this floating IP. Needs an admin's login."""
    found = tenant.own("floatingips", floating_ip_address=floating_ip)
    for router in filter(None, (each["router_id"] for each in found)):
        if not tenant.get("routers", router)["admin_state_up"]:
            raise UsageError("it is disabled")
        if not routers.is_active(tenant.api, router):
            raise UsageError("it is active on no host")


def ranges(tenant: Tenant, its: Network) -> dict[str, str]:
    """Return the ranges that pods must be able to reach, and what each is."""
    outside = tenant.visible("subnets", network_id=its.external, ip_version="4")
    return {
        **{each["cidr"]: "the external network" for each in outside},
        **{
            each["cidr"]: "a subnet of the project"
            for each in tenant.own("subnets", ip_version="4")
        },
        **{each: "a name server" for each in its.resolvers if ":" not in each},
    }


def needs(spec: Spec, workers: int, *, new: bool = False) -> Counter[str]:
    """Return the quota that more workers take, and the load balancer of a `new` cluster. Pure."""
    each = {"cores": spec.cores, "memory": spec.memory, "disk": spec.disk, "instances": 1}
    return +Counter(
        {k: e * workers for k, e in each.items()} | {"addresses": +new, "balancers": +new}
    )


def check_quota(tenant: Tenant, more: Counter[str], clusters: Sequence[Cluster]) -> None:
    """Raise `UsageError` unless `more` fits, beside what the project's clusters still lack."""
    if not more:
        return
    api, project = tenant.api, tenant.project
    found, limits = departments.project_quota(api, project, volumes=tenant.has(VOLUME))
    vms = api.listed(COMPUTE, "/servers/detail", "servers", all_tenants=1, project_id=project)
    disks = sum(each["flavor"]["disk"] for each in vms if each["image"])
    used = Counter(found) + Counter(
        disk=disks, instances=len(vms), balancers=len(tenant.own("loadbalancers"))
    )
    limits = limits | {
        "instances": tenant.send(COMPUTE, "GET", f"os-quota-sets/{project}")["quota_set"][
            "instances"
        ],
        "balancers": tenant.send(BALANCER, "GET", f"quotas/{project}")["quota"]["load_balancer"],
    }
    if limits["balancers"] is None:
        limits["balancers"] = tenant.send(BALANCER, "GET", f"quotas/{project}/default")["quota"][
            "load_balancer"
        ]
    for each in (e for e in clusters if not e.spec.removing):
        missing = each.spec.workers - sum(bool(e.server) for e in each.state.workers)
        used += needs(each.spec, missing, new=not each.state.public)
    for name, count in more.items():
        if 0 <= limits[name] < used[name] + count:
            raise UsageError(
                f"the project's quota is {limits[name]} {UNITS[name]}: "
                f"{used[name]} in use, {count} more needed",
                cure="Ask for less, or ask the operator: bob project set, bob network quota",
            )
