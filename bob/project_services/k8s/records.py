"""The records in Consul. Operations write a cluster's `Spec`, and the robot's loop its `State`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Self

from bob.clients.consul import Consul
from bob.keys import K8S_CLUSTERS, K8S_RELEASES, K8S_STATES
from bob.project_services.netns import sense
from sidecars.k8s.records import Member, Network, Report, Worker
from sidecars.netns.records import KUBERNETES, Json, Record, Status

KEEP, DELETE = "keep", "delete"
ROUTER = "router"  # a key of `State.faults`
OPERATOR = "operator"  # in place of a user's id


def ordered(version: str) -> tuple[int, ...]:
    """Return a version as numbers."""
    return tuple(map(int, version.split(".")))


@dataclass(frozen=True)
class Release(Record):
    """A version on offer: the control plane's `image`, and the id of the workers' `disk`."""

    version: str
    image: str
    disk: str


@dataclass(frozen=True)
class Spec(Record):
    """What a project has asked for. `memory` is in MiB, and `disk` in GiB.

    `users` have fetched a kubeconfig. `snapshot` is the latest restore. `removing` says whether a
    removal is to `KEEP` or `DELETE` the volumes.
    """

    id: str
    name: str
    project: str
    release: Release
    network: Network
    pods: str
    services: str
    workers: int
    cores: int
    memory: int
    disk: int
    mirror: str = ""
    users: list[str] = field(default_factory=list)
    snapshot: str = ""
    removing: str = ""
    single_replica: bool = False

    @classmethod
    def of(cls, body: Json) -> Self:
        parts = {"release": Release.of(body["release"]), "network": Network.of(body["network"])}
        return super().of(body | parts)

    @property
    def group(self) -> str:
        """The name of its group of namespaces."""
        return f"{KUBERNETES}-{self.id}"

    @property
    def label(self) -> str:
        """The name of its user, flavor, server group and security group."""
        return f"k8s-{self.name}-{self.id}"


@dataclass(frozen=True)
class State(Record):
    """What the robot has made of a `Spec`.

    - `address` and `public` are those of the API's load balancer.
    - `retired` maps the numbers of former members to the hosts that still have their data.
    - `disk` is that of new workers. It follows the release once the control plane has.
    - `snapshot` is the restore that the members stem from.
    - `faults` has the last error of each part of the robot's work.
    """

    secrets: dict[str, str] = field(default_factory=dict, repr=False)
    address: str = ""
    public: str = ""
    hosts: list[str] = field(default_factory=list)
    members: list[Member] = field(default_factory=list)
    retired: dict[str, str] = field(default_factory=dict)
    last_member: int = 0
    founded: bool = False
    workers: list[Worker] = field(default_factory=list)
    last_worker: int = 0
    disk: str = ""
    snapshot: str = ""
    admins: list[str] = field(default_factory=list)
    login: Json = field(default_factory=dict, repr=False)
    faults: dict[str, str] = field(default_factory=dict)

    @classmethod
    def of(cls, body: Json) -> Self:
        members, workers = map(Member.of, body["members"]), map(Worker.of, body["workers"])
        return super().of(body | {"members": [*members], "workers": [*workers]})


@dataclass(frozen=True)
class Cluster:
    """A cluster with its members' reports, by number."""

    spec: Spec
    state: State
    reports: Mapping[int, Report]

    @classmethod
    def of(cls, spec: Spec, state: State, status: Status) -> Cluster:
        states = status.states.get(spec.group, {})
        found = {
            e.number: Report.of(states[e.host].report) for e in state.members if e.host in states
        }
        return cls(spec, state, {n: each for n, each in found.items() if each.number == n})

    def report(self, member: Member) -> Report:
        return self.reports.get(member.number) or Report(fault="its replica does not report")

    def is_ready(self, member: Member) -> bool:
        return self.report(member).ready and self.report(member).revision == member.revision

    @property
    def leader(self) -> Report:
        """The report of etcd's leader. It is empty while there is none, or seem to be two."""
        found = [each for each in self.reports.values() if each.peers]
        return found[0] if len(found) == 1 else Report()

    @property
    def nodes(self) -> Mapping[str, Json] | None:
        """The workers' nodes by name, or None if they are unknown."""
        return self.leader.inside.get("nodes")

    def node(self, worker: Worker) -> Json:
        return (self.nodes or {}).get(worker.name, {})


def releases(consul: Consul) -> list[Release]:
    """List the versions on offer, oldest first."""
    found = (Release.parse(each.value) for each in consul.kv.list(K8S_RELEASES))
    return sorted(found, key=lambda each: ordered(each.version))


def specs(consul: Consul, project: str = "") -> list[Spec]:
    """List the clusters of one project, or of all."""
    found = (Spec.parse(each.value) for each in consul.kv.list(K8S_CLUSTERS))
    return sorted((e for e in found if project in ("", e.project)), key=lambda each: each.name)


def state(consul: Consul, cluster: str) -> State:
    """Read a cluster's state, which is empty until the robot has seen it."""
    entry = consul.kv.get(K8S_STATES + cluster, consistent=True)
    return State.parse(entry.value) if entry else State()


def clusters(consul: Consul, project: str = "") -> list[Cluster]:
    """Read the clusters of one project, or of all."""
    status = sense.status(consul) if (found := specs(consul, project)) else Status()
    return [Cluster.of(each, state(consul, each.id), status) for each in found]
