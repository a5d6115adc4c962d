"""Nomad's endpoints for jobs, deployments, variables and node drains.

A job specification is parsed and planned, and then registered exactly as planned. `Rollouts`
reports the progress of its deployment.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any, BinaryIO
from urllib.parse import quote

from bob.clients.http import Refused, Unreachable
from bob.clients.nomad.library import Calls, found, name
from bob.clients.nomad.state import Allocation, allocation
from bob.waiting import wait_for

INDEX_DIFFERS = "Enforcing job modify index"  # start of Nomad's error message (status 500)

Job = dict[str, Any]
"""A job in API format, as returned by `parse`."""
LOG_BYTES = 2000
STDOUT, STDERR = "stdout", "stderr"
KILLING, STARTED = "Killing", "Started"
PREPARATION = frozenset({"Received", "Task Setup", "Template", "Driver"})
# Event types that result from an earlier event and do not explain the cause.
CONSEQUENCES = frozenset(
    {"Alloc Unhealthy", "Killed", KILLING, "Not Restarting", "Restarting", STARTED}
)
SIBLING = "Sibling Task Failed"
NANOSECONDS = 1_000_000_000
NAMESPACE = "default"
STOP_SECONDS = 60.0
# Nomad adds this constraint to every group on each registration, even if it is already there.
IMPLIED = {"LTarget": "${attr.nomad.version}", "RTarget": ">= 1.7.0-a", "Operand": "semver"}


@dataclass(frozen=True, slots=True)
class Plan:
    """The result of a dry-run job registration.

    `diff_type` is Nomad's "None", "Added" or "Edited". `unplaced` maps each group that fits on no
    node to Nomad's reasons. Pass `index` to `register`.
    """

    diff_type: str
    diff: Mapping[str, Any]
    updates: Mapping[str, Mapping[str, int]]
    unplaced: Mapping[str, Mapping[str, Any]]
    warnings: str
    index: int

    @property
    def changes(self) -> bool:
        """Whether the planned job differs from the registered one."""
        return self.diff_type != "None"


@dataclass(frozen=True, slots=True)
class Registration:
    """An accepted job change: its evaluation id and the job's new modify index."""

    evaluation: str
    index: int
    warnings: str


class Jobs(Calls):
    """Endpoints that read or change one job."""

    def get(self, job: str) -> Job | None:
        """Return the job as submitted, so that registering it again is a no-op; or None."""
        registered: Job | None = found(self._nomad.job.get_job, name(job))
        return _as_given(registered) if registered else None

    def versions(self, job: str) -> tuple[Job, ...]:
        """Return the job versions that Nomad retains (six), newest first."""
        known = (found(self._nomad.job.get_versions, name(job)) or {}).get("Versions") or ()
        return tuple(_as_given(version) for version in known)

    def parse(self, text: str, variables: str = "") -> Job:
        """Parse an HCL job specification and fill in Nomad's defaults.

        `variables` is the text of a variables file. Raises `Refused` with Nomad's error message.
        """
        # python-nomad cannot pass variables.
        body = {"JobHCL": text, "Variables": variables, "Canonicalize": True}
        job: Job = self._http.request("POST", "/v1/jobs/parse", body=body).json()
        return job

    def plan(self, job: Mapping[str, Any]) -> Plan:
        """Return what registering `job` would change."""
        body = self._nomad.job.plan_job(name(job["ID"]), {"Job": job}, diff=True)
        return Plan(
            diff_type=body["Diff"]["Type"],
            diff=body["Diff"],
            updates=(body["Annotations"] or {}).get("DesiredTGUpdates") or {},
            unplaced=body["FailedTGAllocs"] or {},
            warnings=body["Warnings"],
            index=body["JobModifyIndex"],
        )

    def register(self, job: Mapping[str, Any], index: int | None = None) -> Registration:
        """Register `job`. With `index`, only if its modify index matches (0: does not exist).

        Raises `Refused` on a mismatch, which means that the job changed after it was planned.
        """
        body: dict[str, Any] = {"Job": job}
        if index is not None:
            body |= {"EnforceIndex": True, "JobModifyIndex": index}
        try:
            return _registration(self._nomad.jobs.register_job(body))
        except Unreachable as error:
            if INDEX_DIFFERS not in error.message:
                raise
            raise Refused(
                f"job {job['ID']} was changed concurrently: {error.message}",
                status=HTTPStatus.CONFLICT,
                cure="Review the new plan and try again.",
            ) from error

    def deregister(self, job: str, *, purge: bool = False) -> Registration:
        """Stop a job; with `purge`, also delete it.

        A Nomad 1.11 server crashes if a job is purged while it is being scheduled, so purging waits
        for the job's evaluations to finish.
        """
        stopped = _registration(self._nomad.job.deregister_job(name(job), purge=False))
        if not purge:
            return stopped
        if stopped.evaluation:
            wait_for(
                lambda: self._is_over(stopped.evaluation),
                what=f"Nomad has stopped {job}",
                deadline=STOP_SECONDS,
                interval=0.05,
            )
        return _registration(self._nomad.job.deregister_job(name(job), purge=True))

    def _is_over(self, evaluation: str) -> bool:
        """Return whether an evaluation has finished. A job's evaluations run in order."""
        found: str = self._nomad.evaluation.get_evaluation(name(evaluation))["Status"]
        return found != "pending"


def _as_given(job: Job) -> Job:
    groups = [
        {**group, "Constraints": [c for c in group.get("Constraints") or () if c != IMPLIED]}
        for group in job["TaskGroups"] or ()
    ]
    return {**job, "TaskGroups": groups}


def _registration(body: Mapping[str, Any]) -> Registration:
    return Registration(
        evaluation=body["EvalID"],
        index=body["JobModifyIndex"],
        warnings=body.get("Warnings", ""),
    )


@dataclass(frozen=True, slots=True)
class Deployment:
    """The rollout of one job version. `status` is running, successful, failed, cancelled, …"""

    version: int
    status: str
    description: str


@dataclass(frozen=True, slots=True)
class TaskEvent:
    """A task's last informative event, with Nomad's message."""

    allocation: str
    node_name: str
    task: str
    message: str
    kind: str = field(default="", compare=False)


@dataclass(frozen=True, slots=True)
class TaskPlace:
    """A task of an allocation and the node it is on. `state` is pending, running or dead."""

    allocation: str
    node_name: str
    task: str
    state: str


class Rollouts(Calls):
    """Endpoints for a job's deployments, tasks and logs."""

    def deployment(self, job: str) -> Deployment | None:
        """Return the job's latest deployment, or None if it never had one."""
        body = found(self._nomad.job.get_deployment, name(job))
        if not body:
            return None
        return Deployment(body["JobVersion"], body["Status"], body["StatusDescription"])

    def events(self, job: str) -> tuple[TaskEvent, ...]:
        """Return the last informative event of each task in each node's newest allocation.

        Sorted by node. Skips tasks killed because a sibling failed: the sibling has the cause.
        """
        newest = self._newest(job)
        return tuple(
            TaskEvent(newest[node]["ID"], node, task, *_message(state["Events"]))
            for node in sorted(newest)
            for task, state in sorted((newest[node]["TaskStates"] or {}).items())
            if state["Events"] and all(event["Type"] != SIBLING for event in state["Events"])
        )

    def tasks(self, job: str) -> tuple[TaskPlace, ...]:
        """List the tasks in each node's newest allocation, sorted by node."""
        newest = self._newest(job)
        return tuple(
            TaskPlace(newest[node]["ID"], node, task, state["State"])
            for node in sorted(newest)
            for task, state in sorted((newest[node]["TaskStates"] or {}).items())
        )

    def restart(self, allocation: str, wait: float = 0.0) -> None:
        """Restart the running tasks of an allocation in place. They may take `wait` s to stop."""
        path = f"/v1/client/allocation/{name(allocation)}/restart"
        self._http.request("PUT", path, body={}, wait=wait)

    def reload(self, allocation: str, task: str) -> None:
        """Send SIGHUP to a task."""
        body = {"Task": task, "Signal": "SIGHUP"}
        self._http.request("PUT", f"/v1/client/allocation/{name(allocation)}/signal", body=body)

    def file_time(self, allocation: str, file: str) -> str:
        """Return when a file in an allocation's shared directory was written, or "" without one."""
        listed = self._http.request(
            "GET", f"/v1/client/fs/ls/{name(allocation)}", params={"path": "alloc"}
        )
        return next((each["ModTime"] for each in listed.json() if each["Name"] == file), "")

    def download(self, allocation: str, file: str, sink: BinaryIO) -> None:
        """Copy a file from an allocation's shared directory."""
        path, params = f"/v1/client/fs/cat/{name(allocation)}", {"path": f"alloc/{file}"}
        self._http.request("GET", path, params=params, wait=STOP_SECONDS, sink=sink)

    def log(self, allocation: str, task: str, stream: str, last: int) -> str:
        """Fetch the `last` bytes of a task's "stdout" or "stderr" from its node."""
        logs = self._nomad.client.stream_logs
        text = found(
            logs.stream, name(allocation), task, stream, offset=last, origin="end", plain=True
        )
        return str(text or "")

    def _newest(self, job: str) -> dict[str, Mapping[str, Any]]:
        newest: dict[str, Mapping[str, Any]] = {}
        known = found(self._nomad.job.get_allocations, name(job)) or ()
        for stub in sorted(known, key=lambda each: int(each["CreateIndex"])):
            newest[stub["NodeName"]] = stub
        return newest


def map_tasks(job: Job, change: Callable[[dict[str, Any]], dict[str, Any]]) -> Job:
    """Return a copy of the job with `change` applied to every task."""
    groups = [
        {**group, "Tasks": [change(task) for task in group.get("Tasks") or ()]}
        for group in job["TaskGroups"]
    ]
    return {**job, "TaskGroups": groups}


def _message(events: Sequence[Mapping[str, Any]]) -> tuple[str, str]:
    """Return the text and type of the last event that explains the task's state."""
    current: list[Mapping[str, Any]] = []
    for event in events:
        if event["Type"] == STARTED:
            current = [each for each in current if each["Type"] not in PREPARATION]
        if _tells(event) or (event["Type"] == STARTED and not current):
            current.append(event)
    telling = current or events
    return str(telling[-1]["DisplayMessage"] or telling[-1]["Type"]), telling[-1]["Type"]


def _tells(event: Mapping[str, Any]) -> bool:
    """Return whether an event states a cause. Template errors appear in the Killing event."""
    reason = event["Type"] == KILLING and event.get("FailsTask")
    return bool(reason) or event["Type"] not in CONSEQUENCES


class Nodes(Calls):
    """Endpoints for one client node, identified by its id."""

    def drain(self, node: str, seconds: float) -> None:
        """Start migrating a node's allocations away, and mark it ineligible.

        Allocations that remain after `seconds` are stopped. `system` jobs stay, since they serve
        the node itself. The servers finish the drain even if the caller does not wait. Never drain
        a node that is down: replacement allocations would wait for it (indefinitely, when
        measured).
        """
        spec = {"Deadline": int(seconds * NANOSECONDS), "IgnoreSystemJobs": True}
        self._nomad.node.drain_node_with_spec(name(node), spec, mark_eligible=False)

    def end_drain(self, node: str, *, eligible: bool) -> None:
        """Stop draining. With `eligible`, the node accepts new allocations again."""
        self._nomad.node.drain_node_with_spec(name(node), None, mark_eligible=eligible)

    def set_eligible(self, node: str, eligible: bool) -> None:
        """Allow or forbid new allocations on a node that is not draining. Existing ones stay."""
        self._nomad.node.eligible_node(name(node), eligible=eligible)

    def purge(self, node: str) -> None:
        """Remove a node from Nomad's state. A live node registers again."""
        self._nomad.node.purge_node(name(node))

    def allocations(self, node: str) -> tuple[Allocation, ...]:
        """List a node's allocations, including finished ones not yet garbage collected."""
        return tuple(map(allocation, self._nomad.node.get_allocations(name(node))))


@dataclass(frozen=True, slots=True)
class Variable:
    """A Nomad variable. Pass `modify_index` as `cas`."""

    path: str
    items: Mapping[str, str] = field(repr=False)
    modify_index: int


class Variables(Calls):
    """The Nomad variable endpoints."""

    def get(self, path: str) -> Variable | None:
        body = found(self._nomad.variable.get_variable, quote(path), namespace=NAMESPACE)
        if body is None:
            return None
        return Variable(path=body["Path"], items=body["Items"], modify_index=body["ModifyIndex"])

    def put(self, path: str, items: Mapping[str, str], *, cas: int | None = None) -> bool:
        """Store `items`; return False if the compare-and-set failed.

        With `cas`, write only if the variable still has that index (0: does not exist).
        """
        body = {"Namespace": NAMESPACE, "Path": path, "Items": dict(items)}
        try:
            self._nomad.variable.create_variable(quote(path), body, NAMESPACE, cas)
        except Refused as refusal:
            if refusal.status != HTTPStatus.CONFLICT:
                raise
            return False
        return True

    def delete(self, path: str) -> None:
        """Delete a variable, if it exists."""
        self._nomad.variable.delete_variable(quote(path), NAMESPACE)
