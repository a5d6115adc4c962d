"""Recreates another cloud's projects, networks and security groups here, idempotently.

Existing resources are never changed. New networking resources carry their source id in their
description.
"""

from __future__ import annotations

from collections.abc import Mapping
from http import HTTPStatus

from bob.backups import tenancy
from bob.clients.openstack import IDENTITY, NETWORK, Json
from bob.projects.api import Api

UNFINISHED = "bob-new"  # tags a project until its quota is set
SUBNET = (
    "name",
    "cidr",
    "ip_version",
    "gateway_ip",
    "allocation_pools",
    "enable_dhcp",
    "host_routes",
    "dns_nameservers",
)
IPV6 = "ipv6_address_mode", "ipv6_ra_mode"
RULE = (
    "direction",
    "ethertype",
    "protocol",
    "port_range_min",
    "port_range_max",
    "remote_ip_prefix",
    "remote_group_id",
)


def project(api: Api, old: Json) -> str:
    """Return the id of the project with the same name and department, creating it if needed.

    A new project gets the old quota, or no limits if the backup has none.
    """
    known = api.listed(IDENTITY, "/domains", "domains", name=old["domain"])
    domain = known[0] if known else _post(api, IDENTITY, "domain", {"name": old["domain"]})
    same = {"name": old["name"], "domain_id": domain["id"]}
    known = api.listed(IDENTITY, "/projects", "projects", **same)
    new = same | {"description": old.get("description") or "", "tags": [UNFINISHED]}
    found = known[0] if known else _post(api, IDENTITY, "project", new)
    if UNFINISHED in found["tags"]:
        for service in api.service_types() & tenancy.QUOTAS.keys():
            (path, key, names), had = tenancy.QUOTAS[service], old.get("quota", {}).get(service, {})
            api.ask(
                service, "PUT", f"{path}/{found['id']}", {key: {n: had.get(n, -1) for n in names}}
            )
        api.ask(IDENTITY, "PATCH", f"/projects/{found['id']}", {"project": {"tags": []}})
    return str(found["id"])


def network(api: Api, old: Json, owner: str, outside: Mapping[str, Json]) -> str:
    """Return the id of a project's network of the same name, or create it with its routers.

    `outside` maps the ids of old external networks.
    """
    same = api.listed(NETWORK, "/networks", "networks", name=old["name"], project_id=owner)
    if own := [each for each in same if not each["description"].startswith(_mark({"id": ""}))]:
        return str(own[0]["id"])
    fields = {key: old[key] for key in ("name", "shared", "port_security_enabled")}
    new = _marked(api, "network", old, owner, fields)
    api.ask(NETWORK, "PUT", f"/networks/{new['id']}/tags", {"tags": old["tags"]})
    for each in old["subnets"]:
        fields = {key: each[key] for key in (*SUBNET, *IPV6) if key in SUBNET or each.get(key)}
        subnet = _marked(api, "subnet", each, owner, fields | {"network_id": new["id"]})
        if router := each.get("router"):
            info, fields = router["external_gateway_info"], {"name": router["name"]}
            if info:
                fields["external_gateway_info"] = {"network_id": outside[info["network_id"]]["id"]}
            ident = _marked(api, "router", router, owner, fields)["id"]
            ports = api.listed(NETWORK, "/ports", "ports", device_id=ident)
            if all(ip["subnet_id"] != subnet["id"] for port in ports for ip in port["fixed_ips"]):
                path = f"/routers/{ident}/add_router_interface"
                api.ask(NETWORK, "PUT", path, {"subnet_id": subnet["id"]})
    return str(new["id"])


def groups(api: Api, olds: Mapping[str, Json], owner: str) -> dict[str, str]:
    """Map a project's source security group ids to groups with the same rules.

    If a group has the same name but different rules, NAME-imported is created next to it.
    """
    here, found, ours = tenancy.groups(api, project_id=owner), {}, {}
    for ident, old in olds.items():
        named = [
            e for e in here.values() if e["name"] == old["name"] and e["description"] != _mark(old)
        ]
        if same := [e for e in named if _rules(e, {}) == _rules(old, {ident: e["id"]})]:
            found[ident] = same[0]["id"]
            continue
        name = old["name"] + "-imported" * bool(named or old["name"] == "default")
        ours[ident] = _marked(api, "security_group", old, owner, {"name": name})
        found[ident] = ours[ident]["id"]
    for ident, new in ours.items():
        wanted = {
            rule for rule in _rules(olds[ident], found) if rule[-1] in (None, *found.values())
        }
        for each in new["security_group_rules"]:
            if tuple(each[key] for key in RULE) not in wanted:
                api.delete(NETWORK, f"/security-group-rules/{each['id']}")
        for rule in wanted - _rules(new, {}):
            fields = dict(
                zip(RULE, rule, strict=True), security_group_id=new["id"], project_id=owner
            )
            body = {"security_group_rule": fields}
            api.ask(NETWORK, "POST", "/security-group-rules", body, accept=(HTTPStatus.CONFLICT,))
    return found


def _rules(group: Json, remote: Mapping[str, str]) -> set[tuple[object, ...]]:
    """Return a group's rules as tuples, with remote group ids translated by `remote`.

    Rules that refer to an address group are dropped: without the group they would match any
    address.
    """
    rules = (r for r in group["security_group_rules"] if not r.get("remote_address_group_id"))
    return {(*(r[key] for key in RULE[:-1]), remote.get(r[RULE[-1]], r[RULE[-1]])) for r in rules}


def _mark(old: Json) -> str:
    return f"Imported from {old['id']}"


def _marked(api: Api, kind: str, old: Json, owner: str, fields: Json) -> Json:
    own = {"project_id": owner, "description": _mark(old)}
    known = api.listed(NETWORK, f"/{kind.replace('_', '-')}s", f"{kind}s", **own)
    return known[0] if known else _post(api, NETWORK, kind, fields | own)


def _post(api: Api, service: str, kind: str, fields: Json) -> Json:
    return dict(api.ask(service, "POST", f"/{kind.replace('_', '-')}s", {kind: fields})[kind])
