"""Raw observations of the cluster at one point in time."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from bob.clients.consul import Check, Member
from bob.clients.nomad import JobState, Node


@dataclass(frozen=True, slots=True)
class DesiredNode:
    """A node's desired role and state, as stored in `bob/nodes/<node>`."""

    role: str
    state: str


@dataclass(frozen=True, slots=True)
class ConsulFacts:
    """The state of the mgmt network's Consul.

    `leader` is "" if there is none. `robot` is true if a Bob agent holds the leader lock.
    """

    leader: str
    voters: frozenset[str]
    specs: Mapping[str, DesiredNode]
    checks: tuple[Check, ...]
    robot: bool


@dataclass(frozen=True, slots=True)
class NomadFacts:
    """The state of the Nomad cluster. `leader` is "" if there is none."""

    leader: str
    voters: frozenset[str]
    nodes: tuple[Node, ...]
    jobs: tuple[JobState, ...]


@dataclass(frozen=True, slots=True)
class Answer:
    """The result of probing a service instance in its own protocol. `error` is "" on success."""

    service: str
    node: str
    error: str = ""


@dataclass(frozen=True, slots=True)
class Complaint:
    """A Ceph health problem and its fix. See `bob.storage.report.Trouble`."""

    what: str
    cure: str
    host: str = ""
    code: str = ""
    critical: bool = False
    members: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Ceph:
    """Ceph's health. `status` is HEALTH_OK, HEALTH_WARN or HEALTH_ERR."""

    status: str
    complaints: tuple[Complaint, ...] = ()


@dataclass(frozen=True)
class ClusterFacts:
    """All observations of the cluster. None means not yet observed, or not present."""

    pools: Mapping[str, tuple[Member, ...]] | None = None
    """The gossip members of each network."""
    consul: ConsulFacts | None = None
    nomad: NomadFacts | None = None
    answers: tuple[Answer, ...] = ()
    ceph: Ceph | None = None
    missing: Mapping[str, str] = field(default_factory=dict)
