"""Gather a raw snapshot of the cluster from each of its servers.

All servers are queried concurrently for their own view. A server that is partitioned on a network
sees all others as failed there, so no single view can be trusted blindly. A dead server costs one
timeout and becomes `Unknown`. `parts_of` selects the view to trust, and `healthy_instances` counts
a job's instances that are healthy in both Nomad and Consul. The robot's state comes from Consul KV
and is the same on all servers.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Generic, TypeVar

from bob import logs
from bob.clients.api import AutopilotHealth, Quorum, RaftConfiguration
from bob.clients.consul import SERF_HEALTH, Check, Consul, KvEntry, Member, MemberStatus
from bob.clients.consul.kv import leader_of
from bob.clients.nomad import Allocation, JobState, Node, Nomad
from bob.errors import BobError
from bob.keys import CLOUD_AUDIT_KEY, HA_HOSTS, LEADER_KEY, OPERATIONS, PAUSE_KEY, SERVICES, STORAGE
from bob.state.packing import unpack
from bob.state.slots import is_task
from inventory import NetworkName

if TYPE_CHECKING:
    from bob.state.operator_context import Context, KnownNode, Tokens
    from bob.state.pause import Pause

# Marks a service that represents a role, such as the master. Only one instance passes its check,
# and the others are still healthy.
ROLE_TAG = "role"
# Nomad names a Consul service after the allocation it belongs to.
ALLOCATION_OF = re.compile(r"_nomad-task-([0-9a-f-]{36})-")
SERVICE = "bob"  # registered by each bob-agent, with its status message as the check output
FAILED, PAUSED = "failed", "paused"
IN_SERVICE = "in service"  # the stage of a host that compute HA leaves alone
CALL_SECONDS = 2.5  # request timeout; servers answer stale reads from memory in milliseconds

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class OperationLine:
    """A summary of an unfinished operation. `error` comes from its failed step."""

    id: str
    kind: str
    target: str
    state: str
    error: str = ""
    is_task: bool = False


@dataclass(frozen=True, slots=True)
class StorageLine:
    """A summary of Ceph's state.

    `needed` are the hosts that must not fail, `hosts` all hosts with OSDs, and `good` those whose
    OSDs are all up.
    """

    troubles: tuple[str, ...]
    needed: frozenset[str]
    hosts: frozenset[str]
    good: frozenset[str]


@dataclass(frozen=True, slots=True)
class RobotView:
    """The robot's state in Consul KV.

    `leader` is a node name, or "" without a leader. `pause` is the stored pause, which may have
    expired. `places` maps each pinned service to its nodes.
    """

    leader: str = ""
    epoch: int = 0
    pause: Pause | None = None
    operations: tuple[OperationLine, ...] = ()
    places: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    storage: StorageLine | None = None
    stranded: frozenset[str] = frozenset()
    """Hosts whose VMs would not fit on the others."""
    out_of_service: Mapping[str, str] = field(default_factory=dict)
    """The stage of each host that compute HA is draining, fencing or unfencing."""
    broken_vms: tuple[str, ...] = ()
    """Describes the VMs that are in ERROR, stuck in a task state, or without network."""


def at_work(operations: Iterable[OperationLine]) -> tuple[OperationLine, ...]:
    """Return the operations that are neither failed nor paused."""
    return tuple(one for one in operations if one.state not in (FAILED, PAUSED))


def sentence_of(leader: str, checks: Iterable[Check]) -> str:
    """Return the leader's latest status message, or ""."""
    own = (c.output for c in checks if c.node == leader and c.service_name == SERVICE)
    return next(own, "").strip()


@dataclass(frozen=True, slots=True)
class Unknown:
    """A placeholder for the result of a failed query, with the reason."""

    reason: str


@dataclass(frozen=True, slots=True)
class ConsulView:
    """One server's view of a network. Only the leader has `autopilot`; only mgmt has `checks`."""

    members: tuple[Member, ...]
    raft: RaftConfiguration
    autopilot: AutopilotHealth | None = None
    checks: tuple[Check, ...] = ()

    @property
    def quorum(self) -> Quorum:
        """The Raft configuration and autopilot health as a `Quorum`."""
        return Quorum(self.raft, self.autopilot)


@dataclass(frozen=True, slots=True)
class NomadView:
    """One server's view of Nomad. Only the leader has `autopilot`."""

    raft: RaftConfiguration
    nodes: tuple[Node, ...]
    jobs: tuple[JobState, ...]
    autopilot: AutopilotHealth | None = None

    @property
    def quorum(self) -> Quorum:
        """The Raft configuration and autopilot health as a `Quorum`."""
        return Quorum(self.raft, self.autopilot)


@dataclass(frozen=True, slots=True)
class Snapshot:
    """All views, by network and server name, taken at `now` (Unix time in seconds)."""

    consul: Mapping[NetworkName, Mapping[str, ConsulView | Unknown]]
    nomad: Mapping[str, NomadView | Unknown]
    robot: RobotView | Unknown
    now: float


V = TypeVar("V", ConsulView, NomadView)
AnyV = TypeVar("AnyV", bound=ConsulView | NomadView)


@dataclass(frozen=True, slots=True)
class Part(Generic[AnyV]):
    """One Raft cluster: Consul on one network, or Nomad.

    `view` is the most trustworthy of `views`, or None if no server responded.
    """

    name: str
    views: Mapping[str, AnyV | Unknown]
    view: AnyV | None

    @property
    def leader(self) -> str | None:
        """Name of the leader's node."""
        peer = self.view.raft.leader if self.view else None
        return peer.name if peer else None

    def votes(self, node: str) -> bool | None:
        """Return whether the node is a voter, or None if no server responded."""
        return None if self.view is None else node in self.view.raft.voters


@dataclass(frozen=True, slots=True)
class Parts:
    """All Raft clusters: Consul on each network, and Nomad."""

    consul: Mapping[NetworkName, Part[ConsulView]]
    nomad: Part[NomadView]

    @property
    def all(self) -> tuple[Part[ConsulView] | Part[NomadView], ...]:
        """Consul's networks, then Nomad."""
        return (*self.consul.values(), self.nomad)


def parts_of(snapshot: Snapshot) -> Parts:
    """Group a snapshot's views by Raft cluster, and select the view to trust for each."""
    return Parts(
        consul={
            network: Part(f"Consul {network.value}", views, believed(views))
            for network, views in snapshot.consul.items()
        },
        nomad=Part("Nomad", snapshot.nomad, believed(snapshot.nomad)),
    )


def believed(views: Mapping[str, V | Unknown]) -> V | None:
    """Select the leader's view, else one that sees a leader, else the one with most live nodes.

    A partitioned server loses its leader and sees the others as failed, so it ranks last.
    """
    known = [(server, view) for server, view in views.items() if not isinstance(view, Unknown)]

    def rank(item: tuple[str, V]) -> tuple[bool, bool, int]:
        server, view = item
        leader = view.raft.leader
        return leader is not None and leader.name == server, leader is not None, _width(view)

    return max(known, key=rank)[1] if known else None


def _width(view: ConsulView | NomadView) -> int:
    """Count the live nodes in the view."""
    if isinstance(view, ConsulView):
        return sum(member.status is MemberStatus.ALIVE for member in view.members)
    return sum(node.ready for node in view.nodes)


def healthy_instances(job: JobState, nodes: Iterable[Node], checks: Iterable[Check]) -> int:
    """Count the job's healthy allocations."""
    return len(healthy_allocations(job, nodes, checks))


def healthy_allocations(
    job: JobState, nodes: Iterable[Node], checks: Iterable[Check]
) -> tuple[Allocation, ...]:
    """Return the job's healthy allocations.

    An allocation is healthy if Nomad runs it on a ready node, the node is alive in gossip, and all
    its Consul checks pass, apart from role checks (`ROLE_TAG`). Deployment health counts only if it
    has no such checks, because Nomad never revises that verdict for an instance that started late,
    such as one that had to wait for a database.
    """
    checks = tuple(checks)
    own = [check for check in checks if ROLE_TAG not in check.service_tags]
    checked = {allocation_of(check) for check in own}
    failing = {allocation_of(check) for check in own if not check.passing}
    dead = lost_nodes(checks)
    good = {node.id for node in nodes if node.ready and node.name not in dead}
    return tuple(
        allocation
        for allocation in job.allocations
        if allocation.running
        and (allocation.healthy is not False or allocation.id in checked)
        and allocation.node_id in good
        and allocation.id not in failing
    )


def lost_nodes(checks: Iterable[Check]) -> set[str]:
    """Return the nodes that have failed in gossip. Their service checks keep a stale status."""
    return {check.node for check in checks if check.id == SERF_HEALTH and not check.passing}


def allocation_of(check: Check) -> str:
    """Return the id of the allocation that a check belongs to, or ""."""
    match = ALLOCATION_OF.match(check.service_id)
    return match[1] if match else ""


def sense(context: Context) -> Snapshot:
    """Query all servers concurrently. Cluster errors become `Unknown` and are never raised."""
    tokens = context.tokens()
    questions = len(context.servers) * (len(context.networks) + 1) + 1
    with ThreadPoolExecutor(max_workers=max(1, questions)) as pool:
        consul = {
            network: {
                node.name: pool.submit(_ask, partial(_consul, context, tokens, node, network))
                for node in context.servers
            }
            for network in context.networks
        }
        nomad = {
            node.name: pool.submit(_ask, partial(_nomad, context, tokens, node))
            for node in context.servers
        }
        robot = pool.submit(_ask, partial(_robot, context, tokens))
        return Snapshot(
            consul={network: _results(asked) for network, asked in consul.items()},
            nomad=_results(nomad),
            robot=robot.result(),
            now=time.time(),
        )


def _consul(context: Context, tokens: Tokens, node: KnownNode, network: NetworkName) -> ConsulView:
    client = Consul(
        context.consul_url(node, network),
        tokens.operator,
        context.consul_ca_file,
        CALL_SECONDS,
    )
    raft = client.operator.raft(stale=True)
    return ConsulView(
        members=client.agent.members(),
        raft=raft,
        autopilot=_if_leader(raft, node.name, client.operator.autopilot),
        checks=client.catalog.checks(stale=True) if network is NetworkName.MGMT else (),
    )


def _nomad(context: Context, tokens: Tokens, node: KnownNode) -> NomadView:
    client = Nomad(
        context.nomad_url(node),
        tokens.nomad_management,
        context.nomad_ca_file,
        CALL_SECONDS,
    )
    raft = client.operator.raft(stale=True)
    return NomadView(
        raft=raft,
        nodes=client.state.nodes(stale=True),
        jobs=client.state.job_states(stale=True),
        autopilot=_if_leader(raft, node.name, client.operator.autopilot),
    )


def _robot(context: Context, tokens: Tokens) -> RobotView:
    """Read the robot's state from the KV store on mgmt; any server forwards to the leader."""
    urls = [context.consul_url(node) for node in context.servers]
    token = tokens.operator
    return look_at_robot(Consul.any(urls, token, context.consul_ca_file, CALL_SECONDS))


def look_at_robot(consul: Consul) -> RobotView:
    """Read the robot's state with seven KV requests. Client errors propagate."""
    lock, stop = consul.kv.get(LEADER_KEY), consul.kv.get(PAUSE_KEY)
    audit = found.json() if (found := consul.kv.get(CLOUD_AUDIT_KEY)) else {}
    return RobotView(
        leader=leader_of(lock),
        epoch=lock.lock_index if lock else 0,
        pause=_pause(stop.value) if stop else None,
        operations=tuple(_operation(entry) for entry in consul.kv.list(OPERATIONS)),
        places={
            entry.key.removeprefix(SERVICES): tuple(nodes)
            for entry in consul.kv.list(SERVICES)
            if (nodes := entry.json().get("nodes"))
        },
        storage=_storage(consul.kv.get(f"{STORAGE}report")),
        stranded=frozenset(audit.get("stranded", ())),
        broken_vms=tuple(audit.get("broken_vms", ())),
        out_of_service={
            entry.key.removeprefix(HA_HOSTS): stage
            for entry in consul.kv.list(HA_HOSTS)
            if (stage := _stage(entry)) != IN_SERVICE
        },
    )


def _stage(entry: KvEntry) -> str:
    """Return the stage in a `computeha.model.Record`. Compute HA fences if it is unreadable."""
    try:
        return str(entry.json()["stage"])
    except (BobError, ValueError, TypeError, KeyError):
        return "fenced"


def _storage(entry: KvEntry | None) -> StorageLine | None:
    """Summarize the storage report. `bob.storage.report` has the full model."""
    if entry is None:
        return None
    found = entry.json()
    disks = [(disk["node"], disk["up"]) for disk in unpack(found["disks"])]
    hosts = frozenset(host for host, _ in disks)
    return StorageLine(
        tuple(trouble["what"] for trouble in found["troubles"]),
        frozenset(found["needed"]),
        hosts,
        hosts - {host for host, up in disks if not up},
    )


def _pause(value: bytes) -> Pause:
    from bob.state.pause import parse_pause  # slow to import, and rarely needed

    return parse_pause(value)


def _operation(entry: KvEntry) -> OperationLine:
    """Summarize an operation record (see `bob.operations`), ignoring a newer Bob's extra fields."""
    record = entry.json()
    errors = (step.get("error", "") for step in record.get("steps", ()))
    return OperationLine(
        id=record["id"],
        kind=record["kind"],
        target=record["target"],
        state=record["state"],
        error=next((error for error in errors if error), ""),
        is_task=is_task(record.get("scopes", ())),
    )


def _if_leader(
    raft: RaftConfiguration, server: str, ask: Callable[[], AutopilotHealth]
) -> AutopilotHealth | None:
    """Call `ask` only on the leader: followers forward the request, and hang without a leader."""
    leader = raft.leader
    return ask() if leader is not None and leader.name == server else None


def _ask(question: Callable[[], T]) -> T | Unknown:
    try:
        return question()
    except BobError as error:
        logs.get().warning("no response", reason=error.message)
        return Unknown(error.message)


def _results(asked: dict[str, Future[T | Unknown]]) -> dict[str, T | Unknown]:
    return {name: future.result() for name, future in asked.items()}
