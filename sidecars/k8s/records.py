"""The robot's orders to a cluster's replicas, and their reports."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Self

from sidecars.netns.records import Json, Record

API_PORT, FIRST_PEER_PORT = 6443, 20000
DRIVER = "cinder.csi.bob"
CLUSTER, VOLUME = "bob_k8s", "bob_k8s_volume"  # metadata in Nova and Cinder
DRAINING, DELETING, DEAD = "draining", "deleting", "dead"
SNAPSHOT = "etcd.gz"  # in a replica's allocation directory
CIPHER = "openssl", "enc", "-aes-256-ctr", "-pbkdf2"  # of a snapshot on its way through Glance


def provider_id(cluster: str, worker: int | str = "") -> str:
    """Return a worker's `spec.providerID`, or the prefix of all."""
    return f"bob://{cluster}/{worker}"


def job_of(cluster: str, member: int) -> str:
    """Name a member's Nomad job, and its data directory."""
    return f"k8s-{cluster}-{member}"


@dataclass(frozen=True)
class Member(Record):
    """A replica of the control plane. Once it has `joined`, it never starts without its data.

    `revision` changes with all that needs a restart. `certificates` last until `expires`.
    """

    number: int
    host: str
    port: str
    address: str
    joined: bool = False
    image: str = ""
    made_of: str = ""
    revision: str = ""
    expires: float = 0.0
    certificates: dict[str, str] = field(default_factory=dict, repr=False)

    @property
    def peer_url(self) -> str:
        """Its identity in etcd. The port differs from that of a former member at this address."""
        return f"https://{self.address}:{FIRST_PEER_PORT + self.number % 10000}"


@dataclass(frozen=True)
class Worker(Record):
    """A worker VM. It has a bootstrap `token` until it is first Ready.

    `stage` is empty while it is wanted. A `DEAD` one is known to write nothing any more.
    """

    number: int
    name: str
    pods: str
    disk: str
    token: str = field(default="", repr=False)
    address: str = ""
    server: str = ""
    host: str = ""
    stage: str = ""


@dataclass(frozen=True)
class Network(Record):
    """A cluster's subnet. `external` is the network of its floating IPs."""

    id: str
    subnet: str
    cidr: str
    external: str
    mtu: int
    resolvers: list[str]


@dataclass(frozen=True)
class Orders(Record):
    """All that the replicas and the controller need.

    - `seed` is the number of the member that may found etcd, from any `snapshot` in Glance.
    - `peers` are etcd's peer URLs, and `change` is the one to `add` or `remove`, `by` a member.
    - A worker up to the number `last` that is missing from `workers` is dead.
    - `login` has a Keystone `token` for the `project`, the `endpoints` and their `ca`.
    """

    id: str
    name: str
    address: str
    pods: str
    services: str
    network: Network
    secrets: dict[str, str] = field(repr=False)
    members: list[Member]
    seed: int
    snapshot: str
    peers: list[str]
    change: Json
    workers: list[Worker]
    last: int
    admins: list[str]
    login: Json = field(repr=False)

    @classmethod
    def of(cls, body: Json) -> Self:
        members, workers = map(Member.of, body["members"]), map(Worker.of, body["workers"])
        parts = {"members": [*members], "workers": [*workers]}
        return super().of(body | parts | {"network": Network.of(body["network"])})


@dataclass(frozen=True)
class Report(Record):
    """A replica's state. A `voter` is a full etcd member with a leader.

    `ready` means that all its programs work, and `empty` that it has lost its data. Only etcd's
    leader reports `peers`, and its controller's view `inside` the cluster.
    """

    number: int = 0
    revision: str = ""
    voter: bool = False
    ready: bool = False
    empty: bool = False
    fault: str = ""
    peers: list[str] = field(default_factory=list)
    inside: Json = field(default_factory=dict)
