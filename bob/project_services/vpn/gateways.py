"""Keeps a WireGuard gateway for each project with devices, with its members' devices as peers."""

from __future__ import annotations

import secrets
import time
from contextlib import suppress
from dataclasses import replace
from http import HTTPStatus

from bob.clients.consul import Consul
from bob.clients.openstack import IDENTITY, Client, Json
from bob.errors import BobError
from bob.identity import grants
from bob.identity.roles import OPERATORS
from bob.keys import ACTED_KEY
from bob.project_services.netns import sense
from bob.project_services.netns.sense import Lasting
from bob.project_services.tenant import Tenant, ipv4
from bob.project_services.vpn import admission, devices
from bob.project_services.vpn.devices import Device
from bob.state.cluster_records import ClusterRecords
from sidecars.netns.records import GROUPS, MASTER, WIREGUARD, Group

PREFIX = f"{WIREGUARD}-"
ROLES_SECONDS, PORTS_SECONDS, UNUSED_SECONDS = 300.0, 30.0, 120.0


class Gateways:
    """The robot's side of `devices`."""

    def __init__(self, consul: Consul, store: ClusterRecords) -> None:
        self._consul, self._store = consul, store
        self._roles: dict[str, tuple[float, set[str] | None]] = {}
        self._acted, self._ports_due, self._unused = 0, 0.0, Lasting[str](UNUSED_SECONDS)

    def sync(self, api: Client) -> None:
        """Reconcile all gateways. Raises `BobError`, and removes nothing after a failed read."""
        known, now = devices.listed(api), time.monotonic()
        new = {each.user for each in known if not (each.address or each.error)}
        acted = entry.modify_index if (entry := self._consul.kv.get(ACTED_KEY)) else 0
        fresh = self._roles.items() if acted == self._acted else ()  # else a role may have changed
        self._roles, self._acted = {k: e for k, e in fresh if e[0] > now and k not in new}, acted
        entries = self._consul.kv.list(GROUPS + PREFIX)
        groups = {each.key.removeprefix(GROUPS): Group.parse(each.value) for each in entries}
        try:
            if new or now >= self._ports_due:
                self._follow_ports(Tenant(api, ""), groups, {each.project for each in known}, now)
        finally:  # a revocation does not wait for Neutron
            for name, group in groups.items():
                self._update(api, name, group, [e for e in known if e.project == group.project])

    def _follow_ports(
        self, cloud: Tenant, groups: dict[str, Group], used: set[str], now: float
    ) -> None:
        """Give each project's oldest gateway port a group, and remove gateways without devices."""
        found = filter(ipv4, cloud.own("ports", device_owner=devices.GATEWAY))
        newest_first = sorted(found, key=lambda each: each["created_at"], reverse=True)
        ports = {each["project_id"]: each for each in newest_first}
        for project in self._unused(ports.keys() - used, now):
            remove(cloud, ports.pop(project))
        wanted = {PREFIX + port["id"]: port for project, port in ports.items() if project in used}
        for name in groups.keys() - wanted.keys():
            self._store.put(GROUPS + name, None)
            del groups[name]
        for name in wanted.keys() - groups.keys():
            project, own = wanted[name]["project_id"], ipv4(wanted[name])
            place = project, own["subnet_id"], own["ip_address"], secrets.token_urlsafe(6)
            config = {"key": devices.new_key(), "peers": {}}
            groups[name] = Group(WIREGUARD, "WireGuard gateway", *place, config)
        self._ports_due = now + PORTS_SECONDS

    def _projects_of(self, api: Client, user: str) -> set[str] | None:
        """Return where a user may work, or None while their directory is down."""
        if user not in self._roles:
            self._roles[user] = time.monotonic() + PORTS_SECONDS, None
            with suppress(BobError):
                found = api.find(IDENTITY, f"/users/{user}")
                enabled = found and found["user"].get("enabled", True)
                roles = grants.projects_of(api, user) if enabled else {}
                projects = {project for project, role in roles.items() if role in OPERATORS}
                self._roles[user] = time.monotonic() + ROLES_SECONDS, projects
        return self._roles[user][1]

    def _update(self, api: Client, name: str, old: Group, known: list[Device]) -> None:
        roles = {each.user: self._projects_of(api, each.user) for each in known}
        members = {user: old.project in its for user, its in roles.items() if its is not None}
        key = old.config["key"]
        judged = admission.admit(known, old.config["peers"], members, devices.public_key(key))
        peers = {each.key: each.address for each in judged if not each.error}
        new = replace(old, config={"key": key, "peers": peers})
        self._store.put(GROUPS + name, new.dump())
        if changed := [each for each in judged if each not in known]:
            states = sense.status(self._consul).of(name).values()
            serves = any((each.role, each.version) == (MASTER, new.version) for each in states)
            for each in (e for e in changed if serves or e.error):
                body, gone = {"credential": {"blob": each.blob}}, (HTTPStatus.NOT_FOUND,)
                api.ask(IDENTITY, "PATCH", f"/credentials/{each.id}", body, accept=gone)


def remove(cloud: Tenant, port: Json) -> None:
    """Release a gateway's addresses."""
    for each in cloud.own("floatingips", port_id=port["id"]):
        if (each["port_id"], each["description"]) == (port["id"], devices.FLOATING):
            cloud.delete("floatingips", each["id"])
    cloud.delete("ports", port["id"])
