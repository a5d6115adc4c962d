"""What changes something: jobs, the variables that tasks read, and nodes that leave service.

A job's text is parsed and planned, and exactly what was planned is registered. Another group of
calls tells how a registered one comes up.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any
from urllib.parse import quote

from bob.clients.http import Refused, Unreachable
from bob.clients.nomad.library import Calls, found, name
from bob.clients.nomad.state import Allocation, allocation
from bob.waiting import wait_for

INDEX_DIFFERS = "Enforcing job modify index"  # how Nomad begins that answer, with status 500

Job = dict[str, Any]
"""A job in the form of the API, as `parse` returns it."""
LOG_BYTES = 2000
STDOUT, STDERR = "stdout", "stderr"
KILLING, STARTED = "Killing", "Started"
PREPARATION = frozenset({"Received", "Task Setup", "Template", "Driver"})
# Types of events that follow from an earlier one and do not tell why.
CONSEQUENCES = frozenset(
    {"Alloc Unhealthy", "Killed", KILLING, "Not Restarting", "Restarting", STARTED}
)
SIBLING = "Sibling Task Failed"
NANOSECONDS = 1_000_000_000
NAMESPACE = "default"
STOP_SECONDS = 60.0
# Nomad puts this into every group at each registration, also beside the one that it has put there.
IMPLIED = {"LTarget": "${attr.nomad.version}", "RTarget": ">= 1.7.0-a", "Operand": "semver"}


@dataclass(frozen=True, slots=True)
class Plan:
    """What a registration would do.

    `diff_type` is None, Added or Edited (Nomad's words); `unplaced` holds the groups for which no
    node fits, with Nomad's reasons; `index` is what `register` takes.
    """

    diff_type: str
    diff: Mapping[str, Any]
    updates: Mapping[str, Mapping[str, int]]
    unplaced: Mapping[str, Mapping[str, Any]]
    warnings: str
    index: int

    @property
    def changes(self) -> bool:
        """Whether the job on the servers differs."""
        return self.diff_type != "None"


@dataclass(frozen=True, slots=True)
class Registration:
    """An accepted change: the evaluation that carries it out and the job's new index."""

    evaluation: str
    index: int
    warnings: str


class Jobs(Calls):
    """Calls that read or change one job."""

    def get(self, job: str) -> Job | None:
        """The job as somebody registered it, or None: registered again it is no other one."""
        registered: Job | None = found(self._nomad.job.get_job, name(job))
        return _as_given(registered) if registered else None

    def versions(self, job: str) -> tuple[Job, ...]:
        """The versions of a job that are remembered (six), the newest first."""
        known = (found(self._nomad.job.get_versions, name(job)) or {}).get("Versions") or ()
        return tuple(_as_given(version) for version in known)

    def parse(self, text: str, variables: str = "") -> Job:
        """The job that an HCL text describes, with Nomad's defaults filled in.

        `variables` is in the form of a variables file. Raises `Refused` with Nomad's reason.
        """
        # python-nomad sends no variables.
        body = {"JobHCL": text, "Variables": variables, "Canonicalize": True}
        job: Job = self._http.request("POST", "/v1/jobs/parse", body=body).json()
        return job

    def plan(self, job: Mapping[str, Any]) -> Plan:
        """What registering `job` would change."""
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
        """Register `job`; with `index` only if the job still has it (0: does not exist yet).

        Raises `Refused` when the index differs: someone changed the job since it was planned.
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
        """Stop a job; `purge` also forgets it.

        A server of Nomad 1.11 crashes when a job is gone for which it still plans. So the job is
        forgotten only when Nomad has done all that was asked for it.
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
        """Those of one job are carried out one after another."""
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
    """The change to one version of a job. `status` is running, successful, failed, cancelled, …"""

    version: int
    status: str
    description: str


@dataclass(frozen=True, slots=True)
class TaskEvent:
    """The last telling event of a task, in Nomad's words."""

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
    """Reads about the progress of one job."""

    def deployment(self, job: str) -> Deployment | None:
        """The newest deployment of a job, or None when it never had one."""
        body = found(self._nomad.job.get_deployment, name(job))
        if not body:
            return None
        return Deployment(body["JobVersion"], body["Status"], body["StatusDescription"])

    def events(self, job: str) -> tuple[TaskEvent, ...]:
        """What happened to the tasks of the newest allocation on each node, by node.

        Not to those that ended because another one failed: that one knows why.
        """
        newest = self._newest(job)
        return tuple(
            TaskEvent(newest[node]["ID"], node, task, *_message(state["Events"]))
            for node in sorted(newest)
            for task, state in sorted((newest[node]["TaskStates"] or {}).items())
            if state["Events"] and all(event["Type"] != SIBLING for event in state["Events"])
        )

    def tasks(self, job: str) -> tuple[TaskPlace, ...]:
        """The tasks of the newest allocation on each node, by node."""
        newest = self._newest(job)
        return tuple(
            TaskPlace(newest[node]["ID"], node, task, state["State"])
            for node in sorted(newest)
            for task, state in sorted((newest[node]["TaskStates"] or {}).items())
        )

    def restart(self, allocation: str) -> None:
        """Restart the running tasks of an allocation in place."""
        self._http.request("PUT", f"/v1/client/allocation/{name(allocation)}/restart", body={})

    def reload(self, allocation: str, task: str) -> None:
        """Send SIGHUP to a task."""
        body = {"Task": task, "Signal": "SIGHUP"}
        self._http.request("PUT", f"/v1/client/allocation/{name(allocation)}/signal", body=body)

    def log(self, allocation: str, task: str, stream: str, last: int) -> str:
        """The last bytes of a log of a task ("stdout" or "stderr"); fetched from its node."""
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
    """The event says why. A template that cannot be rendered does so in the order to kill."""
    reason = event["Type"] == KILLING and event.get("FailsTask")
    return bool(reason) or event["Type"] not in CONSEQUENCES


class Nodes(Calls):
    """Calls about one node, which is named by its id."""

    def drain(self, node: str, seconds: float) -> None:
        """Have the instances of a node moved away and no new ones placed there.

        What is left after `seconds` is stopped. Jobs of the type `system` stay: they serve the
        node itself. The servers carry it out, also when nobody waits for it. Never drain a node
        that is down: the replacements of its instances would wait for it (measured: for ever).
        """
        spec = {"Deadline": int(seconds * NANOSECONDS), "IgnoreSystemJobs": True}
        self._nomad.node.drain_node_with_spec(name(node), spec, mark_eligible=False)

    def end_drain(self, node: str, *, eligible: bool) -> None:
        """Stop draining; `eligible`: new instances may be placed there again."""
        self._nomad.node.drain_node_with_spec(name(node), None, mark_eligible=eligible)

    def set_eligible(self, node: str, eligible: bool) -> None:
        """Whether new instances may be placed on a node; those it has stay. Not while draining."""
        self._nomad.node.eligible_node(name(node), eligible=eligible)

    def purge(self, node: str) -> None:
        """Forget a node. One that still lives registers again."""
        self._nomad.node.purge_node(name(node))

    def allocations(self, node: str) -> tuple[Allocation, ...]:
        """Every allocation on a node, also finished ones that are not yet garbage collected."""
        return tuple(map(allocation, self._nomad.node.get_allocations(name(node))))


@dataclass(frozen=True, slots=True)
class Variable:
    """A variable. `modify_index` is what `cas` takes."""

    path: str
    items: Mapping[str, str] = field(repr=False)
    modify_index: int


class Variables(Calls):
    """Calls on variables."""

    def get(self, path: str) -> Variable | None:
        """The variable, or None."""
        body = found(self._nomad.variable.get_variable, quote(path), namespace=NAMESPACE)
        if body is None:
            return None
        return Variable(path=body["Path"], items=body["Items"], modify_index=body["ModifyIndex"])

    def put(self, path: str, items: Mapping[str, str], *, cas: int | None = None) -> bool:
        """Store `items`; with `cas` only if the variable still has that index (0: is absent).

        False when the comparison failed.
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
        """Forget a variable; absence is no error."""
        self._nomad.variable.delete_variable(quote(path), NAMESPACE)
