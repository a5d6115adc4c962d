"""Runs `bob.actions.worker` as a child process, to keep openstacksdk out of the robot's memory."""

from __future__ import annotations

import json
import os
import tempfile
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from bob.actions import audit
from bob.actions.model import Call, Plan
from bob.actions.users import User
from bob.backups.processes import Command, Runner
from bob.backups.steps import install
from bob.errors import BobError, Permanent, Temporary
from bob.keys import ACTION_INPUTS
from bob.machine import memory_files
from bob.operations.kind import Kind
from bob.operations.once import Once, note, recall
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.projects import approvals
from bob.provision.agents import BIN_DIR, BOB_UNIT
from bob.state import slots
from bob.state.node_context import NodeContext
from bob.state.view import ClusterView
from bob.waiting import Clock, Deadline

SLOTS, AT_ONCE = slots.SLOTS, slots.AT_ONCE  # released under this module
OF_MEMBERS, OF_A_PROJECT = 8, 3
BEGUN, FINISHED = "begun", "finished"
WORKER = (
    "systemd-run", "--quiet", "--collect", "--scope", "--nice=0",
    f"--property=BindsTo={BOB_UNIT}.service", f"--property=After={BOB_UNIT}.service",
    "--description=An action of Bob's web console",
    str(BIN_DIR / BOB_UNIT), "--part", "bob.actions.worker",
)  # fmt: skip


def request_of(plan: Plan, ident: str, user: User) -> Request | None:
    """Return a plan's operation. `ident` is the id of its audit entry."""
    if not isinstance(call := plan.work, Call):
        return call
    params = {
        "action": ident,
        "title": plan.title,
        "scope": call.scope,
        "repeatable": call.repeatable,
        "member_of": "" if user.admin else plan.project or user.project,
        "grants": call.grants,
    }
    return Request(call.kind, call.target, params | {"more_scopes": list(call.more_scopes)})


def input_of(plan: Plan, user: User) -> dict[str, Any] | None:
    """Return the worker's secret input, if the plan calls it."""
    if not isinstance(call := plan.work, Call):
        return None
    member = {
        "token": user.token,
        "project": plan.project,
        "user": user.id,
        "credential": user.credential,
    }
    as_admin = user.admin or call.as_admin
    return {
        "function": call.function,
        "arguments": call.arguments,
        "member": None if as_admin else member,
    }


class RunWorker(Once):
    """A step that runs the worker. A call that creates a VM, disk or snapshot is never rerun."""

    name = "call"
    timeout = 7200.0
    request_left_traces = True

    def __init__(self, title: str) -> None:
        self.title = title

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        params, state = context.request.params, recall(context, "state")
        if state != FINISHED:
            entry = context.consul.kv.get(ACTION_INPUTS + params["action"], consistent=True)
            if entry is None or (state == BEGUN and not params["repeatable"]):
                raise Permanent("it was interrupted; check its result before you repeat it")
            given = entry.json() | {"cluster": NodeContext.on_server(context.records).pack()}
            if given["function"].startswith("import"):
                install(context, "qemu-utils")
            note(context, "state", BEGUN)
            _call(context, given, deadline)
            note(context, "state", FINISHED)
        context.records.put(ACTION_INPUTS + params["action"], None)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        context.records.put(ACTION_INPUTS + context.request.params["action"], None)
        cause = context.operation.cause.removeprefix(f"“{self.title}”: ")
        audit.set_error(context.consul, context.request.params["action"], cause or "it was aborted")
        if granted := context.request.params["grants"]:
            approvals.reopen(context.consul, granted)


def _call(context: OperationContext, given: dict[str, Any], deadline: Deadline) -> None:
    with (
        os.fdopen(memory_files.create("input"), "w+b") as source,
        tempfile.TemporaryFile() as log,
        tempfile.TemporaryDirectory() as home,
    ):
        source.write(json.dumps(given).encode())
        source.seek(0)
        relay = _relay(context, log.fileno())
        command = Command(WORKER, _explain, {"HOME": home, "PATH": os.environ["PATH"]})
        try:
            Runner(Clock(context.clock.now, relay)).run(
                command, deadline.left(), source=source, sink=log
            )
        finally:
            relay(0)


def _relay(context: OperationContext, log: int) -> Callable[[float], None]:
    """Return a sleep function that first publishes the worker's new log lines."""
    told: list[str] = []

    def sleep(seconds: float) -> None:
        lines = (
            os.pread(log, 2**16, max(0, os.fstat(log).st_size - 2**16))
            .decode(errors="replace")
            .splitlines()
        )
        if lines != told:
            with suppress(Temporary):
                audit.set_log(context.consul, context.request.params["action"], lines)
                told[:] = lines
                context.say(lines[-1])
        context.clock.sleep(seconds)

    return sleep


def _explain(errors: str) -> BobError:
    return Permanent(errors.strip().rpartition("\n")[2])


class OpenStackCall(Kind):
    """An operation that makes one worker call.

    On failure it rolls back and releases its scopes, so a member's mistake does not degrade the
    cluster.
    """

    rolls_back = True

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        params = request.params
        slot = slots.scope(params["member_of"] or "admin", params["action"])
        return params["scope"], *params.get("more_scopes", ()), slot

    def check(self, request: Request, view: ClusterView) -> None:
        project = request.params["member_of"]
        slots.check(view, project, OF_A_PROJECT, OF_MEMBERS if project else AT_ONCE)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (RunWorker(request.params["title"]),)
