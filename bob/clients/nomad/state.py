"""Typed views of Nomad's state: servers, quorum, client nodes, jobs and allocations."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any
from urllib.parse import quote

from bob.clients import api
from bob.clients.api import node_name
from bob.clients.http import Http, Unreachable

ALL_NAMESPACES = "*"
RUNNING = "running"
READY = "ready"
DOWN = "down"
FINISHED = frozenset({"complete", "failed", "lost"})
UNPREPARED = "Setup Failure"  # `TaskSetupFailure` in nomad/structs/structs.go
NOT_STARTED = (UNPREPARED, "Driver Failure", "Failed Validation")
SERVICE, BATCH, SYSTEM, SYSBATCH = "service", "batch", "system", "sysbatch"
SCHEDULER = "/v1/operator/scheduler/configuration"
SPREAD = "spread"  # places each allocation on the host with the most free capacity


class State:
    """Read-only queries of cluster state. `stale` reads also work without a leader."""

    def __init__(self, http: Http) -> None:
        self._http = http

    def servers(self) -> tuple[Server, ...]:
        """List the servers in gossip. A dead one appears alive for about 35 s (WAN profile)."""
        body = self._http.request("GET", "/v1/agent/members").json()
        return tuple(
            Server(name=node_name(m["Name"]), address=m["Addr"], status=m["Status"])
            for m in body["Members"] or ()
        )

    def agent_health(self) -> AgentHealth:
        """Return the queried agent's health. An unhealthy agent is not an error."""
        answer = self._http.request(
            "GET", "/v1/agent/health", accept={HTTPStatus.INTERNAL_SERVER_ERROR}
        )
        body = answer.json()
        parts = (body[part]["ok"] if part in body else None for part in ("server", "client"))
        return AgentHealth(*parts)

    def nodes(self, *, stale: bool = False) -> tuple[Node, ...]:
        """List all client nodes, including those that are down but not yet garbage collected."""
        return tuple(
            Node(
                id=node["ID"],
                name=node["Name"],
                address=node["Address"],
                status=node["Status"],
                eligible=node["SchedulingEligibility"] == "eligible",
                draining=node["Drain"],
                drivers=frozenset(
                    name for name, found in (node["Drivers"] or {}).items() if found["Healthy"]
                ),
            )
            for node in self._get("/v1/nodes", stale=stale)
        )

    def capacities(self) -> tuple[tuple[int, int], ...]:
        """Return (logical CPUs, memory in MiB) for each node that is not down."""
        nodes = self._http.request("GET", "/v1/nodes", params={"resources": "true"}).json() or ()
        found = (node["NodeResources"] for node in nodes if node["Status"] != DOWN)
        return tuple(
            (each["Cpu"]["TotalCpuCores"], each["Memory"]["MemoryMB"]) for each in found if each
        )

    def reservations(self) -> Reservations:
        """Return free and reserved resources, as the scheduler counts them."""
        query = {"resources": "true", "task_states": "false", "namespace": ALL_NAMESPACES}
        found = Reservations({}, {})
        for node in self._http.request("GET", "/v1/nodes", params=query).json() or ():
            found.free[node["ID"]] = _amounts(node["NodeResources"]) - _amounts(
                node["ReservedResources"]
            )
        query["filter"] = 'ClientStatus == "running" or ClientStatus == "pending"'
        for each in self._http.request("GET", "/v1/allocations", params=query).json() or ():
            found.needs[each["JobID"]] = needs = _reserved(each["AllocatedResources"])
            found.free.get(each["NodeID"], Counter()).subtract(needs)
        return found

    def jobs(self, *, namespace: str = ALL_NAMESPACES, stale: bool = False) -> tuple[JobStub, ...]:
        """List all jobs with a summary of their task groups."""
        return tuple(_stub(job) for job in self._get("/v1/jobs", stale=stale, namespace=namespace))

    def job_states(
        self, *, namespace: str = ALL_NAMESPACES, stale: bool = False
    ) -> tuple[JobState, ...]:
        """List all jobs with their desired counts and current allocations.

        Nomad 1.11 builds `/v1/jobs/statuses` from an index keyed by last modification, which keeps
        only one of the jobs modified in the same write. When a host's services fail together, the
        others are missing until they change again. `/v1/jobs` is complete, so the missing jobs are
        fetched individually.
        """
        statuses = self._get("/v1/jobs/statuses", stale=stale, namespace=namespace)
        found = {(job["Namespace"], job["ID"]): _listed(job) for job in statuses}
        for stub in self._get("/v1/jobs", stale=stale, namespace=namespace):
            name = (stub["Namespace"], stub["ID"])
            if name in found or stub["ParentID"]:
                continue
            if state := self._job_state(*name, stale=stale):
                found[name] = state
        return tuple(found.values())

    def allocations(self, job: str, *, namespace: str = "default") -> tuple[Allocation, ...]:
        """List a job's allocations, including finished ones not yet garbage collected."""
        found = self._get(f"{_path(job)}/allocations", namespace=namespace)
        return tuple(allocation(a) for a in found)

    def host_volumes(self) -> tuple[tuple[str, str], ...]:
        """Return (node id, name) for each host volume that Nomad created."""
        answer = self._http.request(
            "GET", "/v1/volumes", params={"type": "host", "namespace": ALL_NAMESPACES}
        )
        return tuple((volume["NodeID"], volume["Name"]) for volume in answer.json() or ())

    def _job_state(self, namespace: str, job: str, *, stale: bool) -> JobState | None:
        """Fetch the state of one job; return None if it has been purged in the meantime."""
        params = {"namespace": namespace} | ({"stale": ""} if stale else {})
        answer = self._http.request("GET", _path(job), params=params, accept={HTTPStatus.NOT_FOUND})
        if answer.status == HTTPStatus.NOT_FOUND:
            return None
        body = answer.json()
        path = f"{_path(job)}/allocations"
        allocations = self._http.request("GET", path, params={**params, "all": "true"}).json()
        desired = sum(group["Count"] for group in body["TaskGroups"])
        return _job_state(body, desired, map(allocation, allocations or ()))

    def _get(self, path: str, *, stale: bool = False, namespace: str = "") -> Any:
        """Fetch a list. Some endpoints return `null` for an empty one."""
        params = {"stale": ""} if stale else {}
        if namespace:
            params["namespace"] = namespace
        return self._http.request("GET", path, params=params).json() or ()


@dataclass(frozen=True)
class Reservations:
    """Free resources by node id, and one allocation's needs by job: `cpu` MHz, `memory` MiB."""

    free: dict[str, Counter[str]]
    needs: dict[str, Counter[str]]


def _amounts(of: Mapping[str, Any] | None) -> Counter[str]:
    return Counter(cpu=of["Cpu"]["CpuShares"], memory=of["Memory"]["MemoryMB"]) if of else Counter()


def _reserved(resources: Mapping[str, Any]) -> Counter[str]:
    """Return an allocation's reservation: its sidecars plus its largest lifecycle phase."""
    phases = {name: Counter[str]() for name in ("sidecar", "prestart", "poststart", "poststop")}
    for task, own in resources["Tasks"].items():
        cycle = (resources["TaskLifecycles"] or {}).get(task) or {"Hook": "poststart"}
        phases["sidecar" if cycle.get("Sidecar") else cycle["Hook"]] += _amounts(own)
    return phases["sidecar"] + (phases["prestart"] | phases["poststart"] | phases["poststop"])


def _path(job: str) -> str:
    return f"/v1/job/{quote(job, safe='')}"


def _stub(job: Mapping[str, Any]) -> JobStub:
    groups = (job["JobSummary"] or {}).get("Summary") or {}
    return JobStub(
        id=job["ID"],
        namespace=job["Namespace"],
        name=job["Name"],
        type=job["Type"],
        status=job["Status"],
        stopped=job["Stop"],
        modify_index=job["JobModifyIndex"],
        groups={
            name: GroupSummary(**{key.lower(): int(count) for key, count in states.items()})
            for name, states in groups.items()
        },
    )


def _job_state(job: Mapping[str, Any], desired: int, allocations: Iterable[Allocation]) -> JobState:
    return JobState(
        id=job["ID"],
        namespace=job["Namespace"],
        name=job["Name"],
        type=job["Type"],
        stopped=job["Stop"],
        desired=desired,
        allocations=tuple(allocations),
        version=job["Version"],
    )


def _listed(job: Mapping[str, Any]) -> JobState:
    """Parse an entry of `/v1/jobs/statuses`."""
    allocations = (
        Allocation(
            id=a["ID"],
            group=a["Group"],
            node_id=a["NodeID"],
            status=a["ClientStatus"],
            healthy=a["DeploymentStatus"]["Healthy"],
            version=a["JobVersion"],
        )
        for a in job["Allocs"] or ()
    )
    return _job_state(job, job["GroupCountSum"], allocations)


@dataclass(frozen=True, slots=True)
class Server:
    """A server in Nomad's gossip. `status` is alive, failed, left, leaving or none."""

    name: str
    address: str
    status: str


@dataclass(frozen=True, slots=True)
class AgentHealth:
    """The health of an agent's server and client; None for a role that it does not run."""

    server: bool | None
    client: bool | None


@dataclass(frozen=True, slots=True)
class Node:
    """A client node. `status` is initializing, ready, down or disconnected.

    `drivers` lists its healthy task drivers, such as "docker".
    """

    id: str
    name: str
    address: str
    status: str
    eligible: bool
    draining: bool
    drivers: frozenset[str] = frozenset()

    @property
    def ready(self) -> bool:
        """Whether the node is sending heartbeats and can run allocations."""
        return self.status == READY


@dataclass(frozen=True, slots=True)
class GroupSummary:
    """A task group's allocation counts by state."""

    queued: int
    starting: int
    running: int
    complete: int
    failed: int
    lost: int
    unknown: int


@dataclass(frozen=True, slots=True)
class JobStub:
    """A job list entry. `status` is pending, running or dead; `stopped` means by an operator."""

    id: str
    namespace: str
    name: str
    type: str
    status: str
    stopped: bool
    modify_index: int
    groups: Mapping[str, GroupSummary]


@dataclass(frozen=True, slots=True)
class Allocation:
    """A Nomad allocation.

    - `healthy` is its deployment health; None while undecided.
    - `node_name`, `desired`, `modify_index`, `job` (the job id) and `job_type` are empty in the
      short form that `JobState` holds.
    - `prepared` is False if setup failed before any task could start, for example while Consul had
      no leader. Such a failure says nothing about the tasks.
    - `crashes` holds the timestamps of its tasks' latest non-zero exits.
    - `start_error` is why Nomad could not start a task, which then has no log.
    """

    id: str
    group: str
    node_id: str
    status: str
    healthy: bool | None
    version: int
    node_name: str = ""
    desired: str = ""
    modify_index: int = 0
    job: str = ""
    job_type: str = ""
    prepared: bool = True
    crashes: tuple[int, ...] = ()
    start_error: str = ""

    @property
    def running(self) -> bool:
        """Whether at least one task is running and none has failed permanently."""
        return self.status == RUNNING

    @property
    def over(self) -> bool:
        """Whether the allocation is in a terminal state."""
        return self.status in FINISHED


@dataclass(frozen=True, slots=True)
class JobState:
    """A job with its total desired count and its current allocations.

    `version` increases with every change to the registered job, including a stop.
    """

    id: str
    namespace: str
    name: str
    type: str
    stopped: bool
    desired: int
    allocations: tuple[Allocation, ...]
    version: int = 0


def allocation(body: Mapping[str, Any]) -> Allocation:
    """Parse an entry of a job's or a node's allocation list."""
    tasks = (body.get("TaskStates") or {}).values()
    events = [event for task in tasks for event in task.get("Events") or ()]
    errors = [event.get("DisplayMessage", "") for event in events if event["Type"] in NOT_STARTED]
    return Allocation(
        id=body["ID"],
        group=body["TaskGroup"],
        node_id=body["NodeID"],
        status=body["ClientStatus"],
        healthy=(body.get("DeploymentStatus") or {}).get("Healthy"),
        version=_version(body),
        node_name=body["NodeName"],
        desired=body["DesiredStatus"],
        modify_index=body["ModifyIndex"],
        job=body["JobID"],
        job_type=body["JobType"] if "JobType" in body else body["Job"]["Type"],
        prepared=not any(event["Type"] == UNPREPARED for event in events),
        crashes=tuple(event["Time"] for event in events if event.get("ExitCode")),
        start_error=errors[-1] if errors else "",
    )


def _version(body: Mapping[str, Any]) -> int:
    """Return the job version from a full allocation (node list) or a stub (job list)."""
    found: int = body["JobVersion"] if "JobVersion" in body else body["Job"]["Version"]
    return found


class Operator(api.Operator):
    """The Raft, autopilot, snapshot, scheduler and server gossip endpoints."""

    transfer = ("PUT", "/v1/operator/raft/transfer-leadership")
    snapshot_path = "/v1/operator/snapshot"

    def join(self, address: str) -> None:
        """Make the queried server join the gossip pool at `address`. Needs no token."""
        answer = self._http.request("PUT", "/v1/agent/join", params={"address": address})
        if reason := answer.json()["error"]:
            raise Unreachable(f"{answer.where}: {reason}", sent=True)

    def force_leave(self, server: str, *, prune: bool = False, locally: bool = False) -> None:
        """Mark a failed server as left. `server` is its full name, such as n4.global.

        `prune` removes it from the member list immediately. However, if the leave message is
        gossiped again after the removal, the server cannot rejoin for five minutes. Only servers
        support this call, so it goes to the leader, or with `locally` to this client's own agent.
        """
        leader = None if locally else self.raft().leader
        host = leader.address.partition(":")[0] if leader else ""
        params: dict[str, str | int] = {"node": server}
        if prune:
            params["prune"] = 1
        self._http.request("PUT", "/v1/agent/force-leave", params=params, host=host)

    def prepare_scheduler(self) -> None:
        """Enable memory oversubscription (`memory_max`) and the spread scheduling algorithm.

        The algorithm is left alone if the scheduler configuration has been modified since
        bootstrap. Nomad's configuration files only apply at bootstrap.
        """
        answer = self._http.request("GET", SCHEDULER)
        found: dict[str, Any] = answer.json()["SchedulerConfig"]
        wanted = {**found, "MemoryOversubscriptionEnabled": True}
        if found["ModifyIndex"] == found["CreateIndex"]:
            wanted["SchedulerAlgorithm"] = SPREAD
        if wanted == found:
            return
        answer = self._http.request(
            "PUT", SCHEDULER, params={"cas": found["ModifyIndex"]}, body=wanted
        )
        if not answer.json()["Updated"]:
            raise Unreachable(f"{answer.where}: it was changed concurrently", sent=False)
