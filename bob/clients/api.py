"""Code shared by the Consul and Nomad clients: connection setup, Raft and autopilot."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from typing import Any, BinaryIO, ClassVar, Self, TypeVar

from bob.clients.http import Answer, Http, Refused, Unreachable
from bob.errors import Temporary

T = TypeVar("T")
AUTOPILOT = "/v1/operator/autopilot/configuration"
UNKNOWN = "(unknown)"  # reported name of a server that died before the queried one started
NO_VOTE, NOT_HEALTHY = "is not a voter", "is not healthy"
SNAPSHOT_SECONDS = 60.0  # idle timeout; a server dumps its whole state before sending anything
SNAPSHOT_TRIES = 2
AT_REST = "cannot take snapshot now"  # same message in Consul and Nomad
DEFAULT_TIMEOUT = 5.0


class Api(ABC):
    """Base API client for one address, or for several with failover (see `any`).

    `ca_file` is the PEM file of the CA that must have signed the server's certificate; the default
    is the system trust store. `timeout` limits a whole call, in seconds. Any call may raise
    `bob.clients.http.Unreachable` (retryable) or `Refused` (not retryable). Reads go to the leader
    unless `stale` is set; stale reads also work without a leader.
    """

    token_header: ClassVar[str]
    index_header: ClassVar[str]

    def __init__(
        self,
        address: str,
        token: str = "",
        ca_file: Path | None = None,
        timeout: float = DEFAULT_TIMEOUT,
    ) -> None:
        self._use([address], token, ca_file, timeout)

    @classmethod
    def any(
        cls,
        addresses: Sequence[str],
        token: str = "",
        ca_file: Path | None = None,
        timeout: float = DEFAULT_TIMEOUT,
    ) -> Self:
        """Create a client that tries `addresses` in order until one responds."""
        client = cls.__new__(cls)
        client._use(addresses, token, ca_file, timeout)
        return client

    def _use(
        self,
        addresses: Sequence[str],
        token: str,
        ca_file: Path | None,
        timeout: float,
    ) -> None:
        headers = {self.token_header: token} if token else {}
        self.http = Http(addresses, headers, ca_file, timeout, self.index_header)
        self._offer(self.http)

    @abstractmethod
    def _offer(self, http: Http) -> None:
        """Attach the endpoint groups as attributes."""


@dataclass(frozen=True, slots=True)
class RaftPeer:
    """A server in a Raft configuration. `address` is "ip:port".

    `name` is the node name, or the IP address if the queried server does not know the name.
    """

    id: str
    name: str
    address: str
    voter: bool
    leader: bool


@dataclass(frozen=True, slots=True)
class RaftConfiguration:
    """The raft peers as one server sees them."""

    peers: tuple[RaftPeer, ...]

    @property
    def leader(self) -> RaftPeer | None:
        """The leader, if there is one."""
        return next((peer for peer in self.peers if peer.leader), None)

    @property
    def voters(self) -> frozenset[str]:
        """Node names of the voters."""
        return frozenset(peer.name for peer in self.peers if peer.voter)


@dataclass(frozen=True, slots=True)
class AutopilotServer:
    """Autopilot's health report for one server."""

    id: str
    name: str
    healthy: bool
    voter: bool
    leader: bool
    stable_since: str


@dataclass(frozen=True, slots=True)
class AutopilotHealth:
    """Autopilot's health report for the cluster.

    `failure_tolerance` is the number of voters that can fail without an outage.
    """

    healthy: bool
    failure_tolerance: int
    servers: tuple[AutopilotServer, ...]


def ask_early(question: Callable[[], T]) -> T | None:
    """Call `question`; return None on a temporary error or a rejected token.

    A server that has just started rejects valid tokens until it has replayed its Raft log.
    """
    try:
        return question()
    except Temporary:
        return None
    except Refused as refused:
        if refused.status != HTTPStatus.FORBIDDEN:
            raise
        return None


def majority(voters: int) -> int:
    """Return the quorum size for this number of voters."""
    return voters // 2 + 1


@dataclass(frozen=True)
class Quorum:
    """The state of one Raft cluster: Consul's on one network, or Nomad's.

    Names are node names. `health` is None if the leader was unreachable, and `raft` is None if
    every server was.
    """

    raft: RaftConfiguration | None = None
    health: AutopilotHealth | None = None

    @property
    def leader(self) -> str:
        """Name of the leader, or ""."""
        leader = self.raft.leader if self.raft else None
        return leader.name if leader else ""

    @property
    def voters(self) -> frozenset[str]:
        """Names of the voters; empty when unknown."""
        return self.raft.voters if self.raft else frozenset()

    def server(self, name: str) -> AutopilotServer | None:
        """Return autopilot's report for a server, or None if there is none."""
        servers = self.health.servers if self.health else ()
        return next((server for server in servers if server.name == name), None)

    def healthy(self, name: str) -> bool:
        """Return whether autopilot reports the server as healthy."""
        server = self.server(name)
        return server is not None and server.healthy

    def lacks(self, name: str) -> str:
        """Return `NO_VOTE` or `NOT_HEALTHY`, or "" if the server is a healthy voter.

        While the leader is unreachable, only voter status is checked.
        """
        server = self.server(name)
        if name not in self.voters or (self.health and not (server and server.voter)):
            return NO_VOTE
        return NOT_HEALTHY if server and not server.healthy else ""

    def sound(self, alive: Collection[str]) -> frozenset[str]:
        """Return the voters that are alive in gossip and not reported unhealthy by autopilot.

        Autopilot alone is not enough: Nomad reports a dead server as healthy for half a minute,
        because its gossip uses WAN timings (`DefaultWANConfig` in nomad/config.go).
        """
        return frozenset(name for name in self.voters & set(alive) if not self.lacks(name))


def raft_configuration(body: Mapping[str, Any]) -> RaftConfiguration:
    """Parse `/v1/operator/raft/configuration`."""
    return RaftConfiguration(
        tuple(
            RaftPeer(
                id=server["ID"],
                name=_peer_name(server["Node"], server["Address"]),
                address=server["Address"],
                voter=server["Voter"],
                leader=server["Leader"],
            )
            for server in body["Servers"] or ()
        )
    )


def autopilot_health(body: Mapping[str, Any]) -> AutopilotHealth:
    """Parse `/v1/operator/autopilot/health`."""
    return AutopilotHealth(
        healthy=body["Healthy"],
        failure_tolerance=body["FailureTolerance"],
        servers=tuple(
            AutopilotServer(
                id=server["ID"],
                name=node_name(server["Name"]),
                healthy=server["Healthy"],
                voter=server["Voter"],
                leader=server["Leader"],
                stable_since=server["StableSince"],
            )
            for server in body["Servers"] or ()
        ),
    )


def node_name(name: str) -> str:
    """Strip the region from a Nomad server name, "<node>.<region>". Node names have no dots."""
    return name.partition(".")[0]


def _peer_name(name: str, address: str) -> str:
    return address.rpartition(":")[0] if name == UNKNOWN else node_name(name)


class Operator:
    """Raft and autopilot endpoints, which differ between Consul and Nomad only in a few paths."""

    transfer: ClassVar[tuple[str, str]]
    """HTTP method and path of a leadership transfer."""
    snapshot_path: ClassVar[str]

    def __init__(self, http: Http) -> None:
        self._http = http

    def raft(self, *, stale: bool = False) -> RaftConfiguration:
        """Return the Raft configuration. A `stale` read also works without a leader."""
        params = {"stale": ""} if stale else {}
        answer = self._http.request("GET", "/v1/operator/raft/configuration", params=params)
        return raft_configuration(answer.json())

    def autopilot(self) -> AutopilotHealth:
        """Return autopilot's health report. An unhealthy cluster is not an error."""
        answer = self._http.request(
            "GET", "/v1/operator/autopilot/health", accept={HTTPStatus.TOO_MANY_REQUESTS}
        )
        return autopilot_health(answer.json())

    def min_quorum(self) -> int:
        """Return the voter count below which autopilot keeps dead servers; 0 if unset."""
        return int(self._autopilot_configuration()["MinQuorum"])

    def set_min_quorum(self, count: int) -> None:
        """Set autopilot's `MinQuorum`. The configuration files only apply at bootstrap."""
        found = self._autopilot_configuration()
        if found["MinQuorum"] == count:
            return
        answer = self._configure_autopilot({**found, "MinQuorum": count})
        if answer.json() is not True:
            raise Unreachable(f"{answer.where}: it was changed concurrently", sent=False)

    def remove_peer(self, peer: str) -> None:
        """Remove the peer with this Raft id, if present.

        If the server is still running, the leader adds it back, initially as a non-voter.
        """
        try:
            self._http.request("DELETE", "/v1/operator/raft/peer", params={"id": peer})
        except (Unreachable, Refused):  # both report an unknown id as an internal error
            if any(known.id == peer for known in self.raft().peers):
                raise

    def transfer_leadership(self, peer: str) -> None:
        """Request a leadership transfer to this Raft id. Call `raft` to check the result."""
        method, path = self.transfer
        self._http.request(method, path, params={"id": peer})

    def save_snapshot(self, sink: BinaryIO) -> None:
        """Download a Raft snapshot, a compressed archive with secrets, into an empty file.

        If the leader fails midway, Consul and Nomad both end the response as if it were complete.
        The file is therefore verified, and downloaded once more if truncated. Raises `Unreachable`
        if the retry is truncated too.
        """
        from bob.clients.snapshots import snapshot_fault  # lazy: daemons only need `raft`

        fault = ""
        for _ in range(SNAPSHOT_TRIES):
            answer = self._snapshot(sink)
            fault = snapshot_fault(sink, answer.digest)
            if not fault:
                return
        raise Unreachable(
            f"{answer.where}: the snapshot is incomplete: {fault}",
            sent=True,
            cure="The leader probably changed. Try again when bob status reports a healthy "
            "cluster.",
        )

    def _snapshot(self, sink: BinaryIO) -> Answer:
        """Request a snapshot, forcing a no-op write if necessary.

        After a membership change, Raft refuses snapshots until the next write.
        """
        try:
            return self._http.request("GET", self.snapshot_path, sink=sink, wait=SNAPSHOT_SECONDS)
        except Unreachable as error:
            if AT_REST not in error.message:
                raise
        self._configure_autopilot(self._autopilot_configuration())
        return self._http.request("GET", self.snapshot_path, sink=sink, wait=SNAPSHOT_SECONDS)

    def restore_snapshot(self, source: BinaryIO) -> None:
        """Replace the whole Raft state with a snapshot. Indexes and sessions revert too."""
        self._http.request("PUT", self.snapshot_path, body=source, wait=SNAPSHOT_SECONDS)

    def _configure_autopilot(self, wanted: Mapping[str, Any]) -> Answer:
        """Compare-and-set the autopilot configuration; the response body reports success."""
        cas = {"cas": wanted["ModifyIndex"]}
        return self._http.request("PUT", AUTOPILOT, params=cas, body=wanted)

    def _autopilot_configuration(self) -> dict[str, Any]:
        found: dict[str, Any] = self._http.request("GET", AUTOPILOT).json()
        return found
