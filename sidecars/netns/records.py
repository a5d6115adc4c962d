"""The Consul records of namespaces.

A service writes a `Group`. The robot answers with a `Placement`, and gives each chosen host an
`Assignment`. The hosts report a `State`.
"""

from __future__ import annotations

import hashlib
import json
from dataclasses import asdict, dataclass, field, fields
from functools import cached_property
from pathlib import Path
from typing import Any, Self

GROUPS = "bob/secret/netns/groups/"
ASSIGNMENTS = "bob/secret/netns/hosts/"
STATUS = "netns/status/"
PLACEMENTS, STATES = f"{STATUS}placements/", f"{STATUS}hosts/"
COUNTERS, PROTECTED_KEY = "netns/counters/", "netns/protected"
ERASURES = "netns/erase/"
"""<host>/<name>: a directory in `DATA` that the host is to delete."""
DATA = Path("/var/lib/bob/netns")
BALANCER, WIREGUARD, NFS, KUBERNETES = "lb", "wg", "nfs", "k8s"
VOTER = "voter"  # in a `report`: the replica is part of its group's quorum
MASTER, BACKUP = "master", "backup"
LARGEST = 300_000  # bytes of a group: Consul takes 512 KiB in a transaction, in base64
Json = dict[str, Any]


def digest(value: object) -> str:
    """Return a short hash of a JSON value."""
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:16]


@dataclass(frozen=True)
class Record:
    """A JSON record. Fields that a later release adds are ignored."""

    @classmethod
    def of(cls, body: Json) -> Self:
        return cls(**{each.name: body[each.name] for each in fields(cls) if each.name in body})

    @classmethod
    def parse(cls, content: bytes) -> Self:
        return cls.of(json.loads(content))

    def dump(self) -> bytes:
        return json.dumps(asdict(self), sort_keys=True).encode()


@dataclass(frozen=True)
class Group(Record):
    """Namespaces on different hosts that run one `kind` of program, and share a VIP."""

    kind: str
    title: str
    project: str
    subnet: str
    vip: str
    password: str = field(repr=False)
    """Authenticates VRRP, since other projects may be on the same network."""
    config: Json = field(repr=False)
    fault: str = ""
    """Why its service cannot bring `config` up to date."""
    pinned: list[str] | None = None
    """Its hosts, if its service chooses them. Such a group has a quorum, and no VIP."""

    @cached_property
    def version(self) -> str:
        return digest(self.config)


@dataclass(frozen=True)
class Subnet(Record):
    """The settings of a group's subnet. `routes` maps destinations to gateways."""

    network: str
    cidr: str
    mtu: int
    overlay: bool
    routes: dict[str, str]


@dataclass(frozen=True)
class Replica(Record):
    """One namespace's Neutron port. A `retired` one stays until its host is known to be done."""

    host: str
    port: str
    mac: str
    address: str
    retired: bool = False


@dataclass(frozen=True)
class Placement(Record):
    """Where a group runs. `error` is why Neutron refuses it another port."""

    title: str
    subnet: Subnet | None = None
    replicas: tuple[Replica, ...] = ()
    error: str = ""
    pinned: bool = False

    @classmethod
    def of(cls, body: Json) -> Self:
        subnet = body["subnet"] and Subnet.of(body["subnet"])
        replicas = tuple(map(Replica.of, body["replicas"]))
        return super().of(body | {"subnet": subnet, "replicas": replicas})

    @property
    def hosts(self) -> list[str]:
        """The hosts that are to run it."""
        return [each.host for each in self.replicas if not each.retired]


@dataclass(frozen=True)
class Assignment(Record):
    """All that a host needs for one namespace, which must not connect to `protected` addresses."""

    group: Group
    subnet: Subnet
    replica: Replica
    peers: list[str]
    priority: int
    protected: list[str]

    @classmethod
    def of(cls, body: Json) -> Self:
        parts: dict[str, type[Record]] = {"group": Group, "subnet": Subnet, "replica": Replica}
        return super().of(body | {name: kind.of(body[name]) for name, kind in parts.items()})


@dataclass(frozen=True)
class State(Record):
    """A host's report. `role` is empty while it cannot serve.

    `version` is the configuration that runs, and `rejected` one that the program refuses. `health`
    has the result of each health check, and `report` what the program tells its service.
    """

    role: str = ""
    version: str = ""
    rejected: str = ""
    error: str = ""
    health: dict[str, bool] = field(default_factory=dict)
    report: Json = field(default_factory=dict)


@dataclass(frozen=True)
class Status:
    """The placements, and the states by group and host."""

    placements: dict[str, Placement] = field(default_factory=dict)
    states: dict[str, dict[str, State]] = field(default_factory=dict)

    @classmethod
    def parse(cls, entries: dict[str, bytes]) -> Status:
        """Parse the keys below `STATUS`."""
        found = cls()
        for key, content in entries.items():
            *_, host, group = key.split("/")
            if key.startswith(PLACEMENTS):
                found.placements[group] = Placement.parse(content)
            else:
                found.states.setdefault(group, {})[host] = State.parse(content)
        return found

    def of(self, group: str) -> dict[str, State]:
        """Return the state on each host that is to run a group."""
        hosts = self.placements[group].hosts if group in self.placements else []
        return {host: self.states.get(group, {}).get(host, State()) for host in hosts}
