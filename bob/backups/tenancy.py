"""Describes projects and their networks, so that another cloud can recreate them."""

from __future__ import annotations

from collections.abc import Collection

from bob.clients.openstack import COMPUTE, IDENTITY, NETWORK, VOLUME, Json
from bob.projects.api import Api

QUOTAS = {
    COMPUTE: ("/os-quota-sets", "quota_set", ("cores", "instances", "ram")),
    VOLUME: ("/os-quota-sets", "quota_set", ("gigabytes", "volumes", "snapshots")),
    NETWORK: ("/quotas", "quota", ("floatingip", "port", "security_group", "security_group_rule")),
}
"""By service: the path, the key of the document, and the limits that Bob sets."""


def projects(api: Api) -> dict[str, Json]:
    """List the projects by id, each with the name of its `domain`."""
    domains = {each["id"]: each["name"] for each in api.listed(IDENTITY, "/domains", "domains")}
    found = api.listed(IDENTITY, "/projects", "projects")
    return {each["id"]: each | {"domain": domains[each["domain_id"]]} for each in found}


def networks(api: Api) -> dict[str, Json]:
    """List the networks by id, with `subnets` expanded, each with its `router`, if any."""
    subnets = {each["id"]: each for each in api.listed(NETWORK, "/subnets", "subnets")}
    routers = {each["id"]: each for each in api.listed(NETWORK, "/routers", "routers")}
    for router in routers.values():
        for port in api.listed(NETWORK, "/ports", "ports", device_id=router["id"]):
            if "interface" in port["device_owner"]:
                for each in port["fixed_ips"]:
                    subnets.get(each["subnet_id"], {})["router"] = router
    return {
        each["id"]: each | {"subnets": [subnets[s] for s in each["subnets"] if s in subnets]}
        for each in api.listed(NETWORK, "/networks", "networks")
    }


def groups(api: Api, **query: str) -> dict[str, Json]:
    """List security groups by id."""
    found = api.listed(NETWORK, "/security-groups", "security_groups", **query)
    return {each["id"]: each for each in found}


def describe(api: Api, owners: Collection[str]) -> Json:
    """Describe all projects, networks and security groups, and the quotas of the `owners`."""
    known, services = projects(api), api.service_types()
    for ident in known.keys() & {*owners}:
        known[ident]["quota"] = {
            service: api.ask(service, "GET", f"{path}/{ident}")[key]
            for service, (path, key, _) in QUOTAS.items()
            if service in services
        }
    return {"projects": known, "networks": networks(api), "groups": groups(api)}
