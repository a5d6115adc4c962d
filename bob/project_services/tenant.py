"""One project's resources in OpenStack, with refusals as messages for its members."""

from __future__ import annotations

import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from http import HTTPStatus
from typing import Any

from bob.clients.openstack import BALANCER, COMPUTE, NETWORK, OBJECTS, VOLUME, Client, Json
from bob.errors import Permanent, UsageError
from bob.machine.caching import Say
from bob.project_services.features import ENCRYPTION, FEATURES, S3, SHARES
from bob.storage import tiers

TYPES = {SHARES: tiers.SHARE, ENCRYPTION: tiers.STANDARD + tiers.ENCRYPTED}
REFUSALS = 400, 403, 404, 409, 413, 501
OCTAVIAS = "loadbalancers", "listeners", "pools", "healthmonitors", "l7policies"
ROUTER_PORTS = "network:router_interface", "network:ha_router_replicated_interface"
NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}")


def check_name(name: str) -> None:
    """Raise `UsageError` for a name that would need quoting."""
    if not NAME.fullmatch(name):
        cure = "Use up to 63 letters, digits and . _ -"
        raise UsageError(f"{name!r} is not a valid name", cure=cure)


def named(items: Iterable[Json], name: str, what: str) -> Json:
    """Return the one item with this name or id. Raises `UsageError`."""
    known = list(items)
    if len(found := [each for each in known if name in (each["name"], each["id"])]) > 1:
        cure = f"Use one of the ids: {', '.join(each['id'] for each in found)}"
        raise UsageError(f"there is more than one {what} {name}", cure=cure)
    if not found:
        names = ", ".join(sorted({each["name"] or each["id"] for each in known})[:20]) or "none"
        raise UsageError(f"the project has no {what} {name!r}", cure=f"Available: {names}.")
    return found[0]


def ipv4(port: Json) -> Json:
    """Return a port's first IPv4 address with its subnet, or {}."""
    return next((each for each in port["fixed_ips"] if ":" not in each["ip_address"]), {})


def _locate(path: str) -> tuple[str, str, str]:
    """Return a collection's service, and its keys in the plural and the singular."""
    plural = path.rpartition("/")[2].replace("-", "_")
    singular = re.sub("ie$", "y", plural.removesuffix("s"))
    return BALANCER if path.startswith(OCTAVIAS) else NETWORK, plural, singular


@dataclass(frozen=True)
class Tenant:
    """A member's or an admin's access to a `project`. An admin can read all with ""."""

    api: Client
    project: str
    say: Say = lambda _: None

    def send(self, service: str, method: str, path: str, body: object = None, **query: str) -> Json:
        """Send a request. A refusal raises `UsageError` with the service's reason."""
        got = self.api.request(service, method, f"/{path}", body, query=query, accept=REFUSALS)
        if got.status not in REFUSALS:
            return dict(got.json()) if got.body else {}
        if (method, got.status) == ("DELETE", HTTPStatus.NOT_FOUND):
            return {}
        reason = HTTPStatus(got.status).phrase
        with suppress(ValueError, KeyError, TypeError):
            said = got.json()
            reason = said.get("faultstring") or said.get("description") or reason
            reason = said.get("Code") or reason
            (reason,) = (each["message"] for each in said.values())
        kind = "storage" if service == VOLUME else "network"
        cure = f"Ask the operator: bob {kind} quota, bob project set" * ("quota" in reason.lower())
        raise UsageError(reason.removeprefix("Validation failure: ").rstrip("."), cure=cure)

    def visible(self, path: str, **query: str) -> list[Json]:
        """List a collection, of all projects that the login can see."""
        service, plural, _ = _locate(path)
        return self.api.listed(service, f"/{path}", plural, **query)

    def own(self, path: str, **query: str) -> list[Json]:
        """List the project's items. The owner is rechecked, as some filters are ignored."""
        if not self.project:
            return self.visible(path, **query)
        found = self.visible(path, project_id=self.project, **query)
        return [each for each in found if each["project_id"] == self.project]

    def get(self, path: str, ident: str) -> Json:
        service, _, singular = _locate(path)
        return dict(self.send(service, "GET", f"{path}/{ident}")[singular])

    def create(self, path: str, /, **fields: Any) -> Json:
        service, _, singular = _locate(path)
        body = {singular: fields if path.count("/") > 1 else fields | {"project_id": self.project}}
        return dict(self.send(service, "POST", path, body)[singular])

    def ensure(self, path: str, name: str, /, **fields: Any) -> Json:
        """Return the item of this name, creating it if need be."""
        return next(iter(self.own(path, name=name)), None) or self.create(path, name=name, **fields)

    def update(self, path: str, ident: str, /, **fields: Any) -> Json:
        service, _, singular = _locate(path)
        return dict(self.send(service, "PUT", f"{path}/{ident}", {singular: fields})[singular])

    def delete(self, path: str, ident: str, **query: str) -> None:
        self.send(_locate(path)[0], "DELETE", f"{path}/{ident}", **query)

    @cached_property
    def _extensions(self) -> set[str]:
        return {each["alias"] for each in self.visible("extensions")}

    def has(self, service: str) -> bool:
        """Return whether Keystone's catalog has a service of this type."""
        if not self.api.token.document:
            self.api.service(NETWORK).renew(0)
        return any(each["type"] == service for each in self.api.token.document["catalog"])

    def offers(self, feature: str) -> bool:
        """Return whether a feature is deployed."""
        if extension := FEATURES[feature].extension:
            return extension in self._extensions
        if feature in TYPES:
            return any(each["name"] == TYPES[feature] for each in self.volume_types)
        return self.has(OBJECTS if feature == S3 else BALANCER)

    @cached_property
    def volume_types(self) -> list[Json]:
        """The volume types that the login can use."""
        return self.api.listed(VOLUME, "/types", "volume_types") if self.has(VOLUME) else []

    def require(self, feature: str) -> None:
        if not self.offers(feature):
            cure = f"The operator adds that by: bob deploy {feature}"
            raise Permanent(f"this cloud has no {FEATURES[feature].title}", cure=cure)

    @cached_property
    def vms(self) -> list[Json]:
        """The project's VMs, with their ids and names."""
        self.has(COMPUTE)
        is_own = self.api.token.document["project"]["id"] == self.project
        query = {} if is_own else {"all_tenants": "1", "project_id": self.project}
        return self.api.listed(
            COMPUTE, "/servers", "servers", **{k: v for k, v in query.items() if v}
        )

    @cached_property
    def ports(self) -> list[Json]:
        """The project's ports that have an IPv4 address, oldest first."""
        return sorted(filter(ipv4, self.own("ports")), key=lambda each: each["created_at"])

    def router(self, name: str = "") -> Json:
        """Return the router of this name, or the only one. Raises `UsageError`."""
        if len(found := self.own("routers")) != 1 and not name:
            what = "several routers" if found else "no router"
            cure = (
                "Choose one: --router" if found else "Use a project of bob project add: --project"
            )
            raise UsageError(f"the project has {what}", cure=cure)
        return named(found, name, "router") if name else found[0]

    def interfaces(self, router: str = "") -> list[Json]:
        """Return the ports of one or all routers on the project's subnets."""
        found = (each for each in self.ports if each["device_owner"] in ROUTER_PORTS)
        return [each for each in found if router in ("", each["device_id"])]

    def uplink(self, subnet: str) -> Json | None:
        """Return the router that connects a subnet to an external network, if any."""
        routers = (e["device_id"] for e in self.interfaces() if ipv4(e)["subnet_id"] == subnet)
        found = (self.get("routers", each) for each in routers)
        return next((each for each in found if each["external_gateway_info"]), None)

    def floating_ip(self, router: Json, description: str, **fields: str) -> Json:
        """Allocate an address on a router's external network."""
        network = router["external_gateway_info"]["network_id"]
        return self.create(
            "floatingips", floating_network_id=network, description=description, **fields
        )
