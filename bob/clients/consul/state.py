"""Consul's agent, event, operator and catalog endpoints.

Gossip membership, events and keys come from the queried agent. Nodes, services and health checks
come from the servers.
"""

from __future__ import annotations

import enum
import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any

from bob.clients import api
from bob.clients.consul.kv import WAIT_SECONDS, Indexed, blocking, next_index, since
from bob.clients.consul.library import Calls, endpoints
from bob.clients.http import Refused, Unreachable

NO_MEMBER = "No node found"
MAX_PAYLOAD = 300  # bytes; Consul's limit since 1.22
SERF_HEALTH = "serfHealth"
PASSING = "passing"


class MemberStatus(enum.StrEnum):
    """State of a gossip member."""

    NONE = "none"
    ALIVE = "alive"
    LEAVING = "leaving"
    LEFT = "left"
    FAILED = "failed"


SERF_STATUS = tuple(MemberStatus)  # indexed by Serf's numeric status, which the API returns


@dataclass(frozen=True, slots=True)
class Member:
    """A member of the gossip pool. `server` is true for Raft participants."""

    name: str
    address: str
    status: MemberStatus
    server: bool


def failed_everywhere(networks: Iterable[Iterable[Member]]) -> frozenset[str]:
    """Return the hosts that gossip reports as failed on every network.

    Such a host is either powered off or completely cut off.
    """
    failed = [
        frozenset(member.name for member in members if member.status is MemberStatus.FAILED)
        for members in networks
    ]
    return frozenset.intersection(*failed) if failed else frozenset()


class Agent(Calls):
    """Endpoints that the queried agent serves itself, so they work without a leader."""

    def members(self) -> tuple[Member, ...]:
        """List the gossip members. Without `node:read`, the list is silently empty."""
        return tuple(
            Member(
                name=member["Name"],
                address=member["Addr"],
                status=SERF_STATUS[member["Status"]],
                server=member["Tags"].get("role") == "consul",
            )
            for member in self._consul.agent.members()
        )

    def self(self) -> dict[str, Any]:
        """Return the agent's raw configuration and state."""
        found: dict[str, Any] = self._consul.agent.self()
        return found

    def join(self, address: str) -> None:
        """Join the gossip pool at `address` now; Serf's own retry can take half a minute."""
        self._consul.agent.join(address)

    def force_leave(self, node: str) -> None:
        """Prune a failed or departed member from the gossip pool, if it is listed."""
        try:
            self._consul.agent.force_leave(node, prune=True)
        except Unreachable as error:  # Consul returns status 500 for an unknown member
            if NO_MEMBER not in error.message:
                raise

    def register_service(
        self, name: str, ttl: int, notes: str, status: str, **service: Any
    ) -> None:
        """Register a service with a TTL check on this node; both use `name` as their id.

        The check turns critical `ttl` seconds after the last `update_check`. An existing check
        keeps its status and output, and any changes sync to the servers immediately. `service` may
        contain `port` and `tags`.
        """
        check = {
            "CheckID": name,
            "Name": name,
            "Notes": notes,
            "TTL": f"{ttl}s",
            "Status": status,
        }
        self._consul.agent.service.register(name, service_id=name, check=check, **service)

    def deregister_service(self, service_id: str) -> None:
        """Deregister a service and its checks from this node, if it is registered."""
        try:
            self._consul.agent.service.deregister(service_id)
        except Refused as refusal:
            if refusal.status != HTTPStatus.NOT_FOUND:
                raise

    def update_check(self, check: str, status: str, output: str) -> None:
        """Set the status of a TTL check. Raises `Refused` (404) if it is not registered."""
        # py-consul only has the older endpoints, which pass the output in the URL.
        self._http.request(
            "PUT", f"/v1/agent/check/update/{check}", body={"Status": status, "Output": output}
        )

    def renew_token(self, purpose: str, token: str) -> None:
        """Clear and reset one of the agent's tokens, to make the agent register again.

        An agent whose token did not exist at startup waits a minute before it retries, and setting
        the same token has no effect. `purpose` is agent, default, dns or replication.
        """
        for value in ("", token):
            self._http.request("PUT", f"/v1/agent/token/{purpose}", body={"Token": value})


@dataclass(frozen=True, slots=True)
class UserEvent:
    """A user event received by an agent. `id` is the same on every agent."""

    id: str
    payload: bytes


class Event(Calls):
    """The user event endpoints."""

    def fire(self, name: str, payload: Mapping[str, str]) -> None:
        """Broadcast an event. Raises `ValueError` if the payload does not fit in one packet."""
        document = json.dumps(payload, separators=(",", ":")).encode()
        if len(document) > MAX_PAYLOAD:
            raise ValueError(f"event {name}: {len(document)} bytes; the limit is {MAX_PAYLOAD}")
        self._consul.event.fire(name, document)

    def read(
        self, name: str, *, index: int = 0, wait: float = WAIT_SECONDS
    ) -> Indexed[tuple[UserEvent, ...]]:
        """Return the agent's recent events with this name, oldest first.

        The agent keeps 256 events across all names. With `index`, block until a new event arrives,
        for up to `wait` seconds; this index is not monotonic. Without read permission, the result
        is empty.
        """
        answered, found = self._consul.event.list(name, **blocking(index, wait))
        events = tuple(UserEvent(event["ID"], event["Payload"] or b"") for event in found)
        return Indexed(events, int(answered))


@dataclass(frozen=True, slots=True)
class Keyring:
    """A pool's gossip keys: how many of its `nodes` have each key, and how many use it."""

    datacenter: str
    wan: bool
    nodes: int
    keys: dict[str, int]
    primary: dict[str, int]


class Operator(api.Operator):
    """The Raft, autopilot, snapshot and keyring endpoints."""

    transfer = ("POST", "/v1/operator/raft/transfer-leader")
    snapshot_path = "/v1/snapshot"

    def keyrings(self) -> tuple[Keyring, ...]:
        """Return the installed gossip keys. They are secrets: never print or log them."""
        return tuple(
            Keyring(
                datacenter=ring["Datacenter"],
                wan=ring["WAN"],
                nodes=ring["NumNodes"],
                keys=ring["Keys"],
                primary=ring["PrimaryKeys"],
            )
            for ring in endpoints(self._http).operator.keyring_list()
        )


@dataclass(frozen=True, slots=True)
class CatalogNode:
    """A node in the catalog."""

    id: str
    name: str
    address: str


@dataclass(frozen=True, slots=True)
class Check:
    """A check of a node or (when `service_id` is not empty) of a service instance."""

    node: str
    id: str
    name: str
    status: str
    output: str
    service_id: str
    service_name: str
    service_tags: tuple[str, ...] = ()
    type: str = ""

    @property
    def passing(self) -> bool:
        return self.status == PASSING

    @property
    def critical(self) -> bool:
        """The check fails or its TTL has expired. In the latter case `output` may be stale."""
        return self.status == "critical"

    @property
    def began(self) -> bool:
        """Whether the check has run yet. HTTP and TCP checks are critical until they have."""
        return self.type not in ("http", "tcp") or self.passing or bool(self.output)


@dataclass(frozen=True, slots=True)
class ServiceInstance:
    """A service instance with its own and its node's checks. `address` defaults to the node's."""

    node: str
    id: str
    name: str
    address: str
    port: int
    tags: tuple[str, ...]
    checks: tuple[Check, ...]

    @property
    def passing(self) -> bool:
        """All checks of the instance and of its node pass."""
        return all(check.passing for check in self.checks)


@dataclass(frozen=True, slots=True)
class NodeService:
    """A service registered on a node."""

    name: str
    port: int
    meta: Mapping[str, str]


class Catalog(Calls):
    """The catalog and health endpoints. `stale` reads also work without a leader."""

    def nodes(self, *, stale: bool = False) -> tuple[CatalogNode, ...]:
        """List all registered nodes."""
        return tuple(
            CatalogNode(id=node["ID"], name=node["Node"], address=node["Address"])
            for node in self._reads(stale).catalog.nodes()[1]
        )

    def services(self, *, stale: bool = False) -> dict[str, tuple[str, ...]]:
        """Return the tags of every service, by service name."""
        _, found = self._reads(stale).catalog.services()
        return {name: tuple(tags) for name, tags in found.items()}

    def service(self, name: str, *, stale: bool = False) -> tuple[ServiceInstance, ...]:
        """List all instances of a service, healthy or not."""
        _, entries = self._reads(stale).health.service(name)
        return tuple(_instance(entry) for entry in entries)

    def passing_nodes(self, service: str) -> frozenset[str]:
        """Return the nodes on which an instance of the service passes its checks."""
        return frozenset(each.node for each in self.service(service) if each.passing)

    def node_checks(self, node: str, *, stale: bool = False) -> tuple[Check, ...]:
        """List a node's checks, including those of its services."""
        _, found = self._reads(stale).health.node(node)
        return tuple(_check(check) for check in found)

    def checks(self, *, stale: bool = False) -> tuple[Check, ...]:
        """List every check in the datacenter."""
        _, found = self._reads(stale).health.state("any")
        return tuple(_check(check) for check in found)

    def failing(self, *, stale: bool = False) -> tuple[Check, ...]:
        """List the critical service checks."""
        _, found = self._reads(stale).health.state("critical")
        return tuple(_check(check) for check in found if check["ServiceID"])

    def serf_health(self, node: str, *, stale: bool = False) -> str:
        """Return a node's serfHealth status: "passing", "critical", or "" if it has none."""
        for check in self.node_checks(node, stale=stale):
            if check.id == SERF_HEALTH:
                return check.status
        return ""

    def failed_nodes(
        self, *, index: int = 0, wait: float = WAIT_SECONDS
    ) -> Indexed[frozenset[str]]:
        """Return the names of the nodes that gossip reports as failed.

        With `index`, block until the set of critical checks changes, for up to `wait` seconds.
        """
        answered, found = since(
            index, wait, self._consul.any_server.health.state, self._consul.health.state, "critical"
        )
        failed = frozenset(check["Node"] for check in found if check["CheckID"] == SERF_HEALTH)
        return Indexed(failed, next_index(index, answered))

    def node_services(
        self, node: str, *, index: int = 0, wait: float = WAIT_SECONDS
    ) -> Indexed[tuple[NodeService, ...]]:
        """List a node's services. With `index`, block up to `wait` seconds for a change."""
        answered, found = since(
            index, wait, self._consul.any_server.catalog.node, self._consul.catalog.node, node
        )
        services = tuple(
            NodeService(each["Service"], each.get("Port", 0), each.get("Meta") or {})
            for each in (found["Services"] or {} if found else {}).values()
        )
        return Indexed(services, next_index(index, answered))

    def deregister(self, node: str) -> None:
        """Deregister a node, its services and its checks. A live agent registers them again."""
        self._consul.catalog.deregister(node)

    def deregister_service(self, node: str, service_id: str) -> None:
        """Deregister a node's service and its checks. The agent may register it again."""
        self._consul.catalog.deregister(node, service_id=service_id)


def _check(body: Mapping[str, Any]) -> Check:
    return Check(
        node=body["Node"],
        id=body["CheckID"],
        name=body["Name"],
        status=body["Status"],
        output=body["Output"],
        service_id=body["ServiceID"],
        service_name=body["ServiceName"],
        service_tags=tuple(body.get("ServiceTags") or ()),
        type=body.get("Type") or "",
    )


def _instance(body: Mapping[str, Any]) -> ServiceInstance:
    service = body["Service"]
    return ServiceInstance(
        node=body["Node"]["Node"],
        id=service["ID"],
        name=service["Service"],
        address=service["Address"] or body["Node"]["Address"],
        port=service.get("Port", 0),  # omitted for services without a port
        tags=tuple(service["Tags"] or ()),
        checks=tuple(_check(check) for check in body["Checks"]),
    )
