"""Firewall rules on a project's router, through Neutron's FWaaS.

Each direction has one policy. Its first matching rule decides, and its last one is the default.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Network

from bob.clients.openstack import Json
from bob.errors import Permanent, UsageError
from bob.project_services import features
from bob.project_services.tenant import Tenant
from bob.vms import rules
from bob.waiting import wait_for

GROUPS, POLICIES, RULES = (f"fwaas/firewall_{each}" for each in ("groups", "policies", "rules"))
DIRECTIONS = {"in": "ingress_firewall_policy_id", "out": "egress_firewall_policy_id"}
OWN, DEFAULT, ANY = "bob-firewall", "bob-default", "any"
APPLY_SECONDS = 120.0


@dataclass(frozen=True)
class Rule:
    """A rule as users see it. The default of a direction has the `id` "default"."""

    id: str
    router: str
    direction: str
    action: str
    ports: str
    source: str
    destination: str

    @classmethod
    def of(cls, rule: Json, router: str = "", direction: str = "") -> Rule:
        ports = (rule["destination_port"] or "").replace(":", "-"), rule["protocol"] or ANY
        return cls(
            "default" if rule["name"] == DEFAULT else rule["id"][:8],
            router,
            direction,
            rule["action"],
            "/".join(filter(None, ports)),
            rule["source_ip_address"] or ANY,
            rule["destination_ip_address"] or ANY,
        )


def chains(tenant: Tenant) -> dict[str, dict[str, list[Json]]]:
    """Return the enabled IPv4 rules of each port with a firewall, by direction and in order."""
    if not (groups := [each for each in tenant.own(GROUPS) if each["ports"]]):
        return {}
    order = {each["id"]: each["firewall_rules"] for each in tenant.visible(POLICIES)}
    known = {e["id"]: e for e in tenant.visible(RULES) if e["enabled"] and e["ip_version"] == 4}
    return {
        port: {
            direction: [
                known[e]
                for e in order.get(group[key], ())
                if e in known and group["admin_state_up"]
            ]
            for direction, key in DIRECTIONS.items()
        }
        for group in groups
        if any(group[key] for key in DIRECTIONS.values())
        for port in group["ports"]
    }


def listed(tenant: Tenant) -> list[Rule]:
    """List the rules of all routers."""
    found, names = chains(tenant), {each["id"]: each["name"] for each in tenant.own("routers")}
    rows = (
        Rule.of(rule, names.get(port["device_id"], ""), direction)
        for port in tenant.interfaces()
        for direction, chain in found.get(port["id"], {}).items()
        for rule in chain
    )
    return list(dict.fromkeys(rows))


def parse(action: str, ports: str, source: str, destination: str) -> list[Json]:
    """Return FWaaS rules for a list of ports, or for `any`. Raises `UsageError`."""
    base: Json = {"name": OWN, "action": action}
    for key, text in (("source", source), ("destination", destination)):
        try:
            base[f"{key}_ip_address"] = None if text in ("", ANY) else str(IPv4Network(text))
        except ValueError:
            cure = "Write one IPv4 address, or a network like 10.1.0.0/16 without host bits."
            raise UsageError(f"the {key} {text!r} is not a network", cure=cure) from None
    if ports == ANY:
        return [base | {"protocol": None, "destination_port": None}]
    return [
        base
        | {
            "protocol": e.protocol,
            "destination_port": e.ports.rpartition("/")[0].replace("-", ":") or None,
        }
        for e in dict.fromkeys(rules.parse(ports, ""))
    ]


class Firewall:
    """The firewall of one router."""

    def __init__(self, tenant: Tenant, router: str) -> None:
        tenant.require(features.FIREWALL)
        self._tenant, ident = tenant, tenant.router(router)["id"]
        self._name, self._ports = f"bob-{ident}", {each["id"] for each in tenant.interfaces(ident)}

    def _group(self) -> Json | None:
        for each in (groups := self._tenant.own(GROUPS)):
            if each["name"] != self._name and self._ports.intersection(each["ports"]):
                cure = "Change it with: openstack firewall group"
                raise UsageError(f"the router has the firewall group {each['id']}", cure=cure)
        return next((each for each in groups if each["name"] == self._name), None)

    def _settled(self) -> Json:
        def group() -> list[Json] | None:
            found = self._group() or {"status": ""}
            return None if found["status"].startswith("PENDING") else [found]

        what, cure = "the router to apply its rules", "The change is stored. See: bob doctor"
        return wait_for(group, what=what, deadline=APPLY_SECONDS, interval=0.5, cure=cure)[0]

    def _chain(self, direction: str) -> tuple[Json, list[Json]]:
        policy = self._tenant.ensure(POLICIES, f"{self._name}-{direction}")
        known = {each["id"]: each for each in self._tenant.visible(RULES)}
        return policy, [known[each] for each in policy["firewall_rules"]]

    def _store(self, policy: Json, chain: Sequence[Json]) -> None:
        """Replace a policy's rules in one step. Those without an id are new."""
        self._settled()
        try:
            idents = [(e if "id" in e else self._tenant.create(RULES, **e))["id"] for e in chain]
            self._tenant.update(POLICIES, policy["id"], firewall_rules=idents)
        finally:
            self._prune()

    def _prune(self) -> None:
        used = {rule for each in self._tenant.own(POLICIES) for rule in each["firewall_rules"]}
        for each in self._tenant.own(RULES):
            if each["name"] in (OWN, DEFAULT) and each["id"] not in used:
                with suppress(UsageError):  # a policy has just begun to use it
                    self._tenant.delete(RULES, each["id"])

    def _enable(self) -> None:
        """Attach both policies to all of the router's subnets. An empty one drops everything."""
        fields: Json = {"ports": sorted(self._ports)}
        for direction, key in DIRECTIONS.items():
            policy, chain = self._chain(direction)
            fields[key] = policy["id"]
            if not chain:
                self._store(policy, _defaults("allow"))
        if "id" not in (group := self._settled()):
            self._tenant.create(GROUPS, name=self._name, **fields)
        elif {*group["ports"]} != self._ports:
            self._tenant.update(GROUPS, group["id"], **fields)
        if self._settled()["status"] == "ERROR":
            raise Permanent("the router cannot apply the rules", cure="See: bob doctor")

    def add(self, direction: str, new: Iterable[Json], *, first: bool) -> None:
        """Add rules after the others or before them. A rule that exists is not added twice."""
        self._group()
        policy, chain = self._chain(direction)
        old, last = _split(chain)
        new = [next((e for e in old if rule.items() <= e.items()), rule) for rule in new]
        ordered = new + old if first else old + new
        unique = [each for at, each in enumerate(ordered) if each not in ordered[:at]]
        self._store(policy, unique + (last or _defaults("allow")))
        self._enable()

    def set_default(self, direction: str, action: str) -> None:
        self._group()
        policy, chain = self._chain(direction)
        self._store(policy, _split(chain)[0] + _defaults(action))
        self._enable()

    def remove(self, ident: str) -> None:
        """Remove the rule with this short id."""
        for direction in DIRECTIONS if self._group() else ():
            policy, chain = self._chain(direction)
            if doomed := [
                each for each in _split(chain)[0] if ident in (each["id"], each["id"][:8])
            ]:
                self._store(policy, [each for each in chain if each not in doomed])
                self._enable()
                return
        raise UsageError(f"there is no rule {ident!r}", cure="See: bob firewall ls")

    def clear(self) -> None:
        """Remove the firewall with all its rules."""
        if "id" in (group := self._settled()):
            self._tenant.update(GROUPS, group["id"], ports=[])
            self._tenant.delete(GROUPS, self._settled()["id"])
        for each in self._tenant.own(POLICIES):
            if each["name"].startswith(self._name):
                self._tenant.delete(POLICIES, each["id"])
        self._prune()


def _split(chain: list[Json]) -> tuple[list[Json], list[Json]]:
    return [e for e in chain if e["name"] != DEFAULT], [e for e in chain if e["name"] == DEFAULT]


def _defaults(action: str) -> list[Json]:
    return [{"name": DEFAULT, "action": action, "ip_version": each} for each in (4, 6)]
