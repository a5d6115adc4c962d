"""What the clients of Consul and Nomad share: how they are reached, their raft and autopilot."""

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
UNKNOWN = "(unknown)"  # the name of each server that died before the asked one started
NO_VOTE, NOT_HEALTHY = "is not a voter", "is not healthy"
SNAPSHOT_SECONDS = 60.0  # without a byte; a server writes its whole state before the first one
SNAPSHOT_TRIES = 2
AT_REST = "cannot take snapshot now"  # the text of both products
DEFAULT_TIMEOUT = 5.0


class Api(ABC):
    """Calls to one address, or by `any` to whichever of several answers.

    `ca_file` is a PEM file that the server's certificate must come from; without it the system's
    authorities are used. `timeout` is in seconds and limits a whole call. Every call raises
    `bob.clients.http.Unreachable` (worth another attempt) or `Refused` (it is not).

    Reads are answered by the leader unless they take `stale`; a stale read also works without one.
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
        """A client of whichever of `addresses` answers, tried in order; it survives a dead one."""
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
        """Set the groups of calls as attributes."""


@dataclass(frozen=True, slots=True)
class RaftPeer:
    """A server in a raft configuration. `address` is "ip:port".

    `name` is that of the node, or its ip when the asked server does not know the name.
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
    """How the leader judges one server."""

    id: str
    name: str
    healthy: bool
    voter: bool
    leader: bool
    stable_since: str


@dataclass(frozen=True, slots=True)
class AutopilotHealth:
    """The leader's judgement. `failure_tolerance`: voters that may be lost without an outage."""

    healthy: bool
    failure_tolerance: int
    servers: tuple[AutopilotServer, ...]


def ask_early(question: Callable[[], T]) -> T | None:
    """What is answered; None while servers that have just started cannot judge our token.

    They do not know the tokens before they have read their raft log: for a moment they refuse the
    one that they will accept.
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
    """How many of `voters` have to agree."""
    return voters // 2 + 1


@dataclass(frozen=True)
class Quorum:
    """One raft: Consul's on a network, or Nomad's. Names are those of nodes.

    `health` is None when the leader could not be asked, and `raft` when nobody could.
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
        """How the leader judges one server; None when it does not know it."""
        servers = self.health.servers if self.health else ()
        return next((server for server in servers if server.name == name), None)

    def healthy(self, name: str) -> bool:
        """The leader finds the server healthy."""
        server = self.server(name)
        return server is not None and server.healthy

    def lacks(self, name: str) -> str:
        """Why a server is not sound here: it "has no vote", or "is not healthy". "" when it is.

        While the leader cannot be asked only its vote is known.
        """
        server = self.server(name)
        if name not in self.voters or (self.health and not (server and server.voter)):
            return NO_VOTE
        return NOT_HEALTHY if server and not server.healthy else ""

    def sound(self, alive: Collection[str]) -> frozenset[str]:
        """The voters to count on: gossip has them alive, and the leader does not find them unfit.

        Nomad's leader finds a dead server healthy for half a minute, for its own gossip has the
        pace of wide networks (`DefaultWANConfig` in nomad/config.go).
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
    """The node's name; Nomad calls its servers "<node>.<region>", and a node's name has no dot."""
    return name.partition(".")[0]


def _peer_name(name: str, address: str) -> str:
    return address.rpartition(":")[0] if name == UNKNOWN else node_name(name)


class Operator:
    """Calls about raft and autopilot; they are the same for both, but for some paths."""

    transfer: ClassVar[tuple[str, str]]
    """Method and path of a change of leader."""
    snapshot_path: ClassVar[str]

    def __init__(self, http: Http) -> None:
        self._http = http

    def raft(self, *, stale: bool = False) -> RaftConfiguration:
        """The raft peers. `stale` also works without a leader."""
        params = {"stale": ""} if stale else {}
        answer = self._http.request("GET", "/v1/operator/raft/configuration", params=params)
        return raft_configuration(answer.json())

    def autopilot(self) -> AutopilotHealth:
        """The leader's judgement of its servers (an unhealthy one is not an error)."""
        answer = self._http.request(
            "GET", "/v1/operator/autopilot/health", accept={HTTPStatus.TOO_MANY_REQUESTS}
        )
        return autopilot_health(answer.json())

    def min_quorum(self) -> int:
        """Number of voters below which autopilot removes no dead server; 0: no limit of its own."""
        return int(self._autopilot_configuration()["MinQuorum"])

    def set_min_quorum(self, count: int) -> None:
        """Change that number; configuration files count only when a cluster is made."""
        found = self._autopilot_configuration()
        if found["MinQuorum"] == count:
            return
        answer = self._configure_autopilot({**found, "MinQuorum": count})
        if answer.json() is not True:
            raise Unreachable(f"{answer.where}: it was changed concurrently", sent=False)

    def remove_peer(self, peer: str) -> None:
        """Take the server with this raft id out of the raft; one that is not in it is no error.

        One that still runs as a server is added again by the leader, at first without a vote.
        """
        try:
            self._http.request("DELETE", "/v1/operator/raft/peer", params={"id": peer})
        except (Unreachable, Refused):  # both products call an unknown id an inner failure
            if any(known.id == peer for known in self.raft().peers):
                raise

    def transfer_leadership(self, peer: str) -> None:
        """Have the voter with this raft id lead. Who leads then is asked from `raft`."""
        method, path = self.transfer
        self._http.request(method, path, params={"id": peer})

    def save_snapshot(self, sink: BinaryIO) -> None:
        """Write everything this raft holds into an empty file: a compressed archive. A secret.

        When the leader is lost midway, both products end their answer as if it were complete. So
        the file is checked, and fetched once more when it is torn. Raises `Unreachable` when it is
        torn again.
        """
        from bob.clients.snapshots import snapshot_fault  # daemons import this file for `raft`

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
        """After a change of its servers a raft gives none until something is written: so be it."""
        try:
            return self._http.request("GET", self.snapshot_path, sink=sink, wait=SNAPSHOT_SECONDS)
        except Unreachable as error:
            if AT_REST not in error.message:
                raise
        self._configure_autopilot(self._autopilot_configuration())
        return self._http.request("GET", self.snapshot_path, sink=sink, wait=SNAPSHOT_SECONDS)

    def restore_snapshot(self, source: BinaryIO) -> None:
        """Replace everything this raft holds. Indexes go back; sessions are those of that time."""
        self._http.request("PUT", self.snapshot_path, body=source, wait=SNAPSHOT_SECONDS)

    def _configure_autopilot(self, wanted: Mapping[str, Any]) -> Answer:
        """Write it, unless somebody else has since it was read: the answer says which."""
        cas = {"cas": wanted["ModifyIndex"]}
        return self._http.request("PUT", AUTOPILOT, params=cas, body=wanted)

    def _autopilot_configuration(self) -> dict[str, Any]:
        found: dict[str, Any] = self._http.request("GET", AUTOPILOT).json()
        return found
