"""What Consul knows of nodes and services.

The agent that is asked tells its own view of the gossip pool, and the pool's events and keys; the
servers tell nodes, services and their checks.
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
MAX_PAYLOAD = 300  # bytes; Consul refuses more since 1.22
SERF_HEALTH = "serfHealth"
PASSING = "passing"


class MemberStatus(enum.StrEnum):
    """State of a gossip member."""

    NONE = "none"
    ALIVE = "alive"
    LEAVING = "leaving"
    LEFT = "left"
    FAILED = "failed"


SERF_STATUS = tuple(MemberStatus)  # the API gives serf's number, in this order


@dataclass(frozen=True, slots=True)
class Member:
    """An agent of the gossip pool. `server`: it takes part in raft."""

    name: str
    address: str
    status: MemberStatus
    server: bool


def failed_everywhere(networks: Iterable[Iterable[Member]]) -> frozenset[str]:
    """Names of the hosts that gossip calls failed on every network: they have no power, or none
    that is of use to anybody."""
    failed = [
        frozenset(member.name for member in members if member.status is MemberStatus.FAILED)
        for members in networks
    ]
    return frozenset.intersection(*failed) if failed else frozenset()


class Agent(Calls):
    """Calls that the asked agent answers by itself; they work without a leader."""

    def members(self) -> tuple[Member, ...]:
        """All agents this one knows. Without `node:read` the list is silently empty."""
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
        """Configuration and state of the agent, as it prints them."""
        found: dict[str, Any] = self._consul.agent.self()
        return found

    def join(self, address: str) -> None:
        """Join the gossip pool of `address` now; serf alone may take half a minute."""
        self._consul.agent.join(address)

    def force_leave(self, node: str) -> None:
        """Have a member that failed or left forgotten by everybody; one not known is no error."""
        try:
            self._consul.agent.force_leave(node, prune=True)
        except Unreachable as error:  # how Consul says it: status 500
            if NO_MEMBER not in error.message:
                raise

    def register_service(
        self, name: str, ttl: int, notes: str, status: str, **service: Any
    ) -> None:
        """Register service and check `name` on this node; both have `name` as their id.

        The check turns critical `ttl` seconds after its last `update_check`. One that is known
        already keeps status and output, and what differs reaches the servers at once.
        `service` may have a `port` and `tags`.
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
        """Take a service of this node away, with its checks; one not known is no error."""
        try:
            self._consul.agent.service.deregister(service_id)
        except Refused as refusal:
            if refusal.status != HTTPStatus.NOT_FOUND:
                raise

    def update_check(self, check: str, status: str, output: str) -> None:
        """Say how a check with a TTL is. Raises `Refused` (404) for one that is not registered."""
        # py-consul has only the older calls, which carry the output in the address.
        self._http.request(
            "PUT", f"/v1/agent/check/update/{check}", body={"Status": status, "Output": output}
        )

    def renew_token(self, purpose: str, token: str) -> None:
        """Take a token away from the agent and give it back, so that it registers itself again.

        An agent whose token did not exist when it started tries again only after a minute; giving
        it the same token has no effect. `purpose` is agent, default, dns or replication.
        """
        for value in ("", token):
            self._http.request("PUT", f"/v1/agent/token/{purpose}", body={"Token": value})


@dataclass(frozen=True, slots=True)
class UserEvent:
    """An event as an agent has received it. `id` is the same on every agent."""

    id: str
    payload: bytes


class Event(Calls):
    """Calls on user events."""

    def fire(self, name: str, payload: Mapping[str, str]) -> None:
        """Tell all agents. Raises `ValueError` when the payload is too long for one packet."""
        document = json.dumps(payload, separators=(",", ":")).encode()
        if len(document) > MAX_PAYLOAD:
            raise ValueError(f"event {name}: {len(document)} bytes; the limit is {MAX_PAYLOAD}")
        self._consul.event.fire(name, document)

    def read(
        self, name: str, *, index: int = 0, wait: float = WAIT_SECONDS
    ) -> Indexed[tuple[UserEvent, ...]]:
        """The last events of that name that the asked agent has received, the newest at the end.

        It remembers 256 of all names. With `index` only once the newest is another one, at most
        after `wait` seconds; the index is no number that rises. Without the right to read them
        there are none.
        """
        answered, found = self._consul.event.list(name, **blocking(index, wait))
        events = tuple(UserEvent(event["ID"], event["Payload"] or b"") for event in found)
        return Indexed(events, int(answered))


@dataclass(frozen=True, slots=True)
class Keyring:
    """Gossip keys of one pool: how many of its `nodes` have each key, and the one in use."""

    datacenter: str
    wan: bool
    nodes: int
    keys: dict[str, int]
    primary: dict[str, int]


class Operator(api.Operator):
    """Calls about raft, autopilot, snapshots and the keyring."""

    transfer = ("POST", "/v1/operator/raft/transfer-leader")
    snapshot_path = "/v1/snapshot"

    def keyrings(self) -> tuple[Keyring, ...]:
        """The gossip keys in use. They are secrets: never print or log them."""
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
        """Neither warning nor critical."""
        return self.status == PASSING

    @property
    def critical(self) -> bool:
        """The check fails or its TTL has expired. In the latter case `output` may be stale."""
        return self.status == "critical"

    @property
    def began(self) -> bool:
        """Consul has asked at least once: until then a check of its own is critical."""
        return self.type not in ("http", "tcp") or self.passing or bool(self.output)


@dataclass(frozen=True, slots=True)
class ServiceInstance:
    """A service on a node with the checks of both. `address` falls back to the node's."""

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
    """A service as its node has registered it."""

    name: str
    port: int
    meta: Mapping[str, str]


class Catalog(Calls):
    """The catalog and health calls. `stale` lets any server answer, also without a leader."""

    def nodes(self, *, stale: bool = False) -> tuple[CatalogNode, ...]:
        """All registered nodes."""
        return tuple(
            CatalogNode(id=node["ID"], name=node["Node"], address=node["Address"])
            for node in self._reads(stale).catalog.nodes()[1]
        )

    def services(self, *, stale: bool = False) -> dict[str, tuple[str, ...]]:
        """Names of all services with the tags in use."""
        _, found = self._reads(stale).catalog.services()
        return {name: tuple(tags) for name, tags in found.items()}

    def service(self, name: str, *, stale: bool = False) -> tuple[ServiceInstance, ...]:
        """All instances of a service, whatever their health."""
        _, entries = self._reads(stale).health.service(name)
        return tuple(_instance(entry) for entry in entries)

    def node_checks(self, node: str, *, stale: bool = False) -> tuple[Check, ...]:
        """All checks on a node: its own and those of its services."""
        _, found = self._reads(stale).health.node(node)
        return tuple(_check(check) for check in found)

    def checks(self, *, stale: bool = False) -> tuple[Check, ...]:
        """Every check of the datacenter."""
        _, found = self._reads(stale).health.state("any")
        return tuple(_check(check) for check in found)

    def failing(self, *, stale: bool = False) -> tuple[Check, ...]:
        """The critical checks of services."""
        _, found = self._reads(stale).health.state("critical")
        return tuple(_check(check) for check in found if check["ServiceID"])

    def serf_health(self, node: str, *, stale: bool = False) -> str:
        """ "passing" or "critical" by gossip, "" for a node without that check."""
        for check in self.node_checks(node, stale=stale):
            if check.id == SERF_HEALTH:
                return check.status
        return ""

    def failed_nodes(
        self, *, index: int = 0, wait: float = WAIT_SECONDS
    ) -> Indexed[frozenset[str]]:
        """Names of the nodes that gossip calls failed.

        With `index` only once some check is or was critical that was not, at most after `wait`
        seconds.
        """
        answered, found = since(
            index, wait, self._consul.any_server.health.state, self._consul.health.state, "critical"
        )
        failed = frozenset(check["Node"] for check in found if check["CheckID"] == SERF_HEALTH)
        return Indexed(failed, next_index(index, answered))

    def node_services(
        self, node: str, *, index: int = 0, wait: float = WAIT_SECONDS
    ) -> Indexed[tuple[NodeService, ...]]:
        """The services of a node; with `index` once they differ, at most after `wait` seconds."""
        answered, found = since(
            index, wait, self._consul.any_server.catalog.node, self._consul.catalog.node, node
        )
        services = tuple(
            NodeService(each["Service"], each.get("Port", 0), each.get("Meta") or {})
            for each in (found["Services"] or {} if found else {}).values()
        )
        return Indexed(services, next_index(index, answered))

    def deregister(self, node: str) -> None:
        """Forget a node with its services and checks. An agent that lives registers them again."""
        self._consul.catalog.deregister(node)

    def deregister_service(self, node: str, service_id: str) -> None:
        """Forget one service of a node, with its checks. Its agent may register it again."""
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
        port=service.get("Port", 0),  # left out when there is none
        tags=tuple(service["Tags"] or ()),
        checks=tuple(_check(check) for check in body["Checks"]),
    )
