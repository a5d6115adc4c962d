"""A cluster's load balancers in Octavia: the robot's for the API, and one for each Service."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass

from sidecars.netns.records import Json

Send = Callable[..., Json]
"""Takes a service type, a method, a path, a body and query parameters."""
Call = tuple[str, str, Json | None]
OCTAVIA, NEUTRON, API = "load-balancer", "network", "api"
TIMEOUTS = {
    "timeout_client_data": 3_600_000,
    "timeout_member_data": 3_600_000,
    "timeout_member_connect": 1500,
}
TCP = {"type": "TCP", "delay": 3, "timeout": 3, "max_retries": 1, "max_retries_down": 2}
READY = TCP | {"type": "HTTPS", "delay": 5, "timeout": 5, "url_path": "/readyz"}


@dataclass(frozen=True)
class Wanted:
    """A load balancer. `key` identifies it in its cluster, and `ports` maps to the members' ports.

    It gets a floating IP on the `external` network, if that is given.
    """

    key: str
    name: str
    subnet: str
    external: str
    ports: Mapping[int, int]
    members: Collection[str]
    sources: Collection[str] = ()
    address: str = ""

    def listener(self, port: int) -> Json:
        own = {"name": f"port-{port}", "protocol": "TCP", "protocol_port": port}
        return own | TIMEOUTS | {"allowed_cidrs": sorted(self.sources)}

    def pool(self, port: int) -> Json:
        return {"name": f"port-{port}", "protocol": "TCP", "lb_algorithm": "LEAST_CONNECTIONS"}

    def targets(self, port: int) -> list[Json]:
        return [
            {"address": each, "protocol_port": self.ports[port]} for each in sorted(self.members)
        ]

    @property
    def monitor(self) -> Json:
        return READY if self.key == API else TCP


def changes(wanted: Wanted, ident: str, listeners: list[Json], pools: list[Json]) -> Iterator[Call]:
    """Yield the calls that a load balancer needs. Only the first is sure to apply. Pure."""
    by_port, by_name = {e["protocol_port"]: e for e in listeners}, {e["name"]: e for e in pools}
    for port in by_port.keys() - wanted.ports.keys():
        yield "DELETE", f"listeners/{by_port[port]['id']}", None
    for name in by_name.keys() - {wanted.pool(port)["name"] for port in wanted.ports}:
        yield "DELETE", f"pools/{by_name[name]['id']}", None
    for port, target in wanted.ports.items():
        if not (pool := by_name.get(wanted.pool(port)["name"])):
            yield "POST", "pools", {"pool": wanted.pool(port) | {"loadbalancer_id": ident}}
            continue
        members = {(each["address"], each["protocol_port"]) for each in pool["members"]}
        if members != {(each, target) for each in wanted.members}:
            yield "PUT", f"pools/{pool['id']}/members", {"members": wanted.targets(port)}
        if not pool.get("healthmonitor_id"):
            yield (
                "POST",
                "healthmonitors",
                {"healthmonitor": wanted.monitor | {"pool_id": pool["id"]}},
            )
        own = {"default_pool_id": pool["id"], "allowed_cidrs": sorted(wanted.sources)}
        if not (known := by_port.get(port)):
            yield (
                "POST",
                "listeners",
                {"listener": wanted.listener(port) | own | {"loadbalancer_id": ident}},
            )
        elif [known["default_pool_id"], sorted(known["allowed_cidrs"] or ())] != [*own.values()]:
            yield "PUT", f"listeners/{known['id']}", {"listener": own}


@dataclass(frozen=True)
class Outcome:
    """A load balancer's VIP and floating IP. Unless it is `settled`, it needs another pass."""

    address: str = ""
    public: str = ""
    settled: bool = False


class Balancers:
    """One pass over a cluster's load balancers, which their descriptions mark. Nothing waits."""

    def __init__(self, send: Send, project: str, cluster: str) -> None:
        self._send, self._project, self._mark = send, project, f"Kubernetes {cluster}: "
        self._known = self._own(OCTAVIA, "loadbalancers")
        self._floating = self._own(NEUTRON, "floatingips")

    def _list(self, service: str, path: str, **query: str) -> list[Json]:
        return list(self._send(service, "GET", path, **query)[path.rpartition("/")[2]])

    def _own(self, service: str, path: str) -> dict[str, Json]:
        """Return the oldest item of each key."""
        found = self._list(service, path, project_id=self._project)
        return {
            each["description"].removeprefix(self._mark): each
            for each in sorted(found, key=lambda each: each["created_at"], reverse=True)
            if (each["description"] or "").startswith(self._mark)
            and each["project_id"] == self._project
        }

    def ensure(self, wanted: Wanted) -> Outcome:
        """Take the next step towards `wanted`."""
        known = self._known.get(wanted.key) or self._create(wanted)
        status, ident = known["provisioning_status"], known["id"]
        if status == "ERROR":
            self._delete(known)
        if status in ("ERROR", "PENDING_DELETE"):
            return Outcome()
        addresses = known["vip_address"], self._publish(wanted, known["vip_port_id"])
        if status != "ACTIVE":
            return Outcome(*addresses)
        pools = [
            each | {"members": self._list(OCTAVIA, f"pools/{each['id']}/members")}
            for each in self._list(OCTAVIA, "pools", loadbalancer_id=ident)
        ]
        listeners = self._list(OCTAVIA, "listeners", load_balancer_id=ident)
        own = (
            [e for e in found if {"id": ident} in e["loadbalancers"]]
            for found in (listeners, pools)
        )
        if call := next(changes(wanted, ident, *own), None):
            self._send(OCTAVIA, *call)
        return Outcome(*addresses, settled=not call)

    def prune(self, kept: Collection[str]) -> bool:
        """Delete all but the load balancers with these keys. Return whether none was left."""
        for key in self._floating.keys() - kept:
            self._send(NEUTRON, "DELETE", f"floatingips/{self._floating[key]['id']}")
        for key in self._known.keys() - kept:
            self._delete(self._known[key])
        return {*self._known, *self._floating} <= {*kept}

    def _delete(self, known: Json) -> None:
        if not known["provisioning_status"].startswith("PENDING"):
            self._send(OCTAVIA, "DELETE", f"loadbalancers/{known['id']}", cascade="true")

    def _create(self, wanted: Wanted) -> Json:
        def whole(port: int) -> Json:
            parts = {"members": wanted.targets(port), "healthmonitor": wanted.monitor}
            return wanted.listener(port) | {"default_pool": wanted.pool(port) | parts}

        body = {
            "name": wanted.name,
            "description": self._mark + wanted.key,
            "vip_subnet_id": wanted.subnet,
            "listeners": [whole(port) for port in wanted.ports],
            **({"vip_address": wanted.address} if wanted.address else {}),
        }
        return dict(
            self._send(OCTAVIA, "POST", "loadbalancers", {"loadbalancer": body})["loadbalancer"]
        )

    def _publish(self, wanted: Wanted, port: str) -> str:
        known, body = self._floating.get(wanted.key), {"port_id": port}
        if not wanted.external:
            if known:
                self._send(NEUTRON, "DELETE", f"floatingips/{known['id']}")
            return ""
        if not known:
            body |= {"floating_network_id": wanted.external, "description": self._mark + wanted.key}
            known = dict(
                self._send(NEUTRON, "POST", "floatingips", {"floatingip": body})["floatingip"]
            )
        elif known["port_id"] != port:
            self._send(NEUTRON, "PUT", f"floatingips/{known['id']}", {"floatingip": body})
        return str(known["floating_ip_address"])
