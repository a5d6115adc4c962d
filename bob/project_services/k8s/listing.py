"""Describes a cluster for its users, and finds what is wrong with it. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from bob.project_services.k8s import members, workers
from bob.project_services.k8s.records import ROUTER, Cluster
from bob.project_services.netns.decide import Host
from healthcheck.findings import Finding, Level
from sidecars.k8s.records import API_PORT, DEAD, DELETING, Worker

READY, CREATING, CHANGING, DEGRADED, DOWN, REMOVING = (
    "ready",
    "creating",
    "changing",
    "degraded",
    "down",
    "removing",
)
LOGS = "See: bob logs k8s"
UNFENCED = "A worker's host may be down, but not fenced: bob ha status"


@dataclass(frozen=True)
class Node:
    """A worker. `vm` is the id of its VM."""

    name: str
    state: str
    version: str
    address: str
    vm: str


@dataclass(frozen=True)
class Workload:
    """A Deployment, StatefulSet or DaemonSet."""

    kind: str
    namespace: str
    name: str
    ready: int
    wanted: int


@dataclass(frozen=True)
class Summary:
    """A cluster. `replicas` counts the ready ones, and `admins` are the users that it admits."""

    id: str
    name: str
    project: str
    state: str
    version: str
    url: str
    replicas: int
    workers: int
    nodes: list[Node]
    workloads: list[Workload]
    admins: list[str]
    problems: list[str]


def _node(cluster: Cluster, worker: Worker) -> Node:
    node = cluster.node(worker)
    state = "unknown" if cluster.nodes is None else READY if node.get("ready") else "not ready"
    state = worker.stage or (state if workers.has_joined(worker) else "starting")
    return Node(worker.name, state, node.get("version", ""), worker.address, worker.server)


def _state(cluster: Cluster, nodes: list[Node]) -> str:
    spec, state = cluster.spec, cluster.state
    if spec.removing or not state.founded or spec.snapshot != state.snapshot:
        return REMOVING if spec.removing else CREATING
    if not any(each.ready for each in cluster.reports.values()):
        return DOWN if all(each.joined for each in state.members) else CREATING
    if (
        len(state.workers) != spec.workers
        or any(
            e.stage or e.disk != spec.release.disk or not workers.has_joined(e)
            for e in state.workers
        )
        or any(e.image != spec.release.image or not e.joined for e in state.members)
        or len(state.members) < len(state.hosts)
    ):
        return CHANGING
    is_whole = all(map(cluster.is_ready, state.members)) and all(e.state == READY for e in nodes)
    return READY if is_whole and not state.faults and cluster.nodes is not None else DEGRADED


def _waiting(cluster: Cluster) -> list[str]:
    """Return what the project may be able to resolve."""
    waits = {each.name: cluster.node(each).get("waits") for each in cluster.state.workers}
    drains = (f"the drain of {name} waits for {what}" for name, what in waits.items() if what)
    return [*drains, *cluster.leader.inside.get("faults", ())]


def summary(cluster: Cluster) -> Summary:
    """Describe a cluster, without secrets or the names of hosts."""
    spec, state, inside = cluster.spec, cluster.state, cluster.leader.inside
    nodes = [_node(cluster, each) for each in state.workers]
    return Summary(
        spec.id,
        spec.name,
        spec.project,
        _state(cluster, nodes),
        spec.release.version,
        state.public and f"https://{state.public}:{API_PORT}",
        sum(map(cluster.is_ready, state.members)),
        spec.workers,
        nodes,
        [Workload(**each) for each in inside.get("workloads", ())],
        inside.get("admins", []),
        [*(f"{part}: {text}" for part, text in state.faults.items()), *_waiting(cluster)],
    )


def findings(
    cluster: Cluster, hosts: Mapping[str, Host], subject: str, error: str, now: float
) -> Iterator[Finding]:
    """Yield what is wrong, or not finished. `error` is why its replicas get no ports."""
    spec, state = cluster.spec, cluster.state

    def found(
        code: str, what: str, cure: str, level: Level = Level.WARNING, *about: str
    ) -> Finding:
        text = "".join(each if each.isprintable() else " " for each in cure)
        return Finding(level, subject, what, text[:400], about, code)

    for part, text in state.faults.items():
        if part == ROUTER:
            cure = f"Its router: {text}. See: openstack network agent list --long --router ROUTER"
            yield found(part, "its floating IPs may be unreachable", cure)
            continue
        yield found(part, f"the robot fails at its {part}", f"{text}. See: bob logs bob-agent")
    if spec.removing:
        yield found(CHANGING, "its removal is not finished", UNFENCED)
        return
    due = [e for e in state.members if not (e.host in hosts and hosts[e.host].draining)]
    faults = {e.host: fault for e in due if (fault := cluster.report(e).fault)}
    reason = error or "; ".join(f"{host}: {fault}" for host, fault in faults.items())
    cure = f"{reason or 'No host can take a replica'}. {LOGS}"
    if not state.founded:
        yield found("start", "its control plane has not started", cure)
    elif not any(each.ready for each in cluster.reports.values()):
        lost = " If most replicas are lost for good: bob k8s restore"
        yield found("api", "its API is down", f"{cure}.{lost}", Level.CRITICAL)
    elif faults or len(state.members) < min(
        members.count(cluster, hosts), sum(not e.draining for e in hosts.values())
    ):
        down = (name for name in faults if name in hosts and hosts[name].lost)
        yield found("replicas", "its control plane is degraded", cure, Level.WARNING, *down)
    elif cluster.nodes is None:
        yield found("controller", "its controller does not report", LOGS)
    for code, word in (("nodes", "not ready"), (CHANGING, "starting")):
        if names := [each.name for each in state.workers if _node(cluster, each).state == word]:
            yield found(
                code,
                f"workers are {word}: {', '.join(names[:10])}",
                "The robot replaces them. See: bob vm console NAME",
            )
    if any(each.stage in (DELETING, DEAD) for each in state.workers):
        yield found("deletion", "a worker cannot be deleted", UNFENCED)
    if any(
        each.revision and each.expires - now < members.RENEW_SECONDS / 2 for each in state.members
    ):
        cure = "They are renewed once all replicas are ready, and none is in maintenance."
        yield found("certificates", "its certificates expire soon", cure)
    if cluster.leader.inside.get("stuck"):
        yield found(
            "volumes", "a volume cannot be attached or detached", f"See: bob k8s ls {spec.name}"
        )
    for each in _waiting(cluster)[:1]:
        yield found("objects", "a change is stuck", each, Level.NOTE)
