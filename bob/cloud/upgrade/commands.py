"""Runs the management commands of services, like `nova-manage`, in a batch job.

Each runs in a copy of its service's task `prepare`, so it has the service's own configuration,
whatever the image. The job gets copies of the secrets, which are deleted with it.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from bob.clients.nomad import Allocation
from bob.clients.nomad.jobs import Job
from bob.errors import DeadlinePassed, Permanent
from bob.operations.step import OperationContext
from bob.services.batch import COMPLETE, FAILED, BatchJob
from bob.services.catalogue import Catalogue
from bob.services.catalogue.render import given, own
from bob.services.configuration.store import settings_of
from bob.services.jobs import job_text, main_group
from bob.services.specs import ServiceSpec
from bob.waiting import Deadline

TASK = "prepare"
KOLLA, SCRIPT = "local/kolla/config.json", "local/commands.sh"
MEMORY, MEMORY_MAX = 256, 2048  # MiB
LINES = 6


@dataclass(frozen=True)
class Run:
    """Shell commands for one service, run in `image` with the configuration from `spec`."""

    spec: ServiceSpec
    image: str
    commands: Sequence[str]


def group_of(job: Job, name: str, ident: str, run: Run) -> dict[str, Any]:
    """Build the task group for service `name` in batch job `ident`, from the service's `job`."""
    group = main_group(job, name)
    task = next((each for each in group["Tasks"] if each["Name"] == TASK), None)
    if task is None:
        raise Permanent(f"{name} has `upgrade` in its service.yaml, but no task {TASK}")

    def template(known: Mapping[str, Any]) -> dict[str, Any]:
        text = known["EmbeddedTmpl"]
        if known["DestPath"] == KOLLA:
            files = json.loads("{" + text[text.index('"config_files"') :])["config_files"]
            text = json.dumps({"command": f"/bin/sh -e /{SCRIPT}", "config_files": files})
        for old, new in paths(name, ident).items():
            text = text.replace(f'"{old}"', f'"{new}"')
        return {**known, "EmbeddedTmpl": text, "ChangeMode": "noop"}

    script = "\n".join(("exec >&2", *run.commands, ""))
    program = {
        "DestPath": SCRIPT,
        "EmbeddedTmpl": script,
        "LeftDelim": "<<<<",
        "RightDelim": ">>>>",
    }
    templates = [
        template(each) for each in task["Templates"] if "evacuation" not in each["DestPath"]
    ]
    volumes = [each for each in task["Config"]["volumes"] if not each.startswith("/")]
    ports = [
        {"Label": port["Label"]}
        for network in group.get("Networks") or ()
        for kind in ("DynamicPorts", "ReservedPorts")
        for port in network.get(kind) or ()
    ]
    return {
        "Name": name,
        "Count": 1,
        "Networks": [{"Mode": "host", "DynamicPorts": ports}],
        "RestartPolicy": {"Attempts": 0, "Mode": "fail"},
        "ReschedulePolicy": {"Attempts": 0, "Unlimited": False},
        "Tasks": [
            {
                **task,
                "Lifecycle": None,
                "RestartPolicy": None,
                "User": name,
                "Config": {**task["Config"], "image": run.image, "volumes": volumes},
                "Templates": [*templates, program],
                "Resources": {"CPU": 200, "MemoryMB": MEMORY, "MemoryMaxMB": MEMORY_MAX},
            }
        ],
    }


def paths(name: str, ident: str) -> dict[str, str]:
    """Map a service's Nomad variable paths to the copies that its batch task group can read."""
    return {own(name): f"{own(ident)}/{name}", given(name): f"{own(ident)}/{name}/{TASK}"}


class Commands:
    """A batch job of management commands. Its id is stable, so a new leader can resume it."""

    def __init__(self, context: OperationContext, word: str) -> None:
        self._context = context
        ident = f"upgrade-{word.replace('.', '-')}-{context.operation.id.lower()}"
        self._job = BatchJob(context.nomad, ident, TASK)

    def carry_out(self, catalogue: Catalogue, runs: Mapping[str, Run], deadline: Deadline) -> None:
        """Run the commands, wait for them and clean up.

        A failure raises `Permanent` with the log tail: a partial migration must not be retried.
        """
        if not runs:
            return
        if not self._job.begun:
            self._begin(catalogue, runs)
        try:
            self._follow(runs, deadline)
        except (Permanent, DeadlinePassed):
            self.end(runs)
            raise
        self.end(runs)

    def end(self, services: Sequence[str] | Mapping[str, Run]) -> None:
        """Delete the job and its copies of the secrets. Idempotent."""
        self._job.end()
        for name in services:
            for copy in paths(name, self._job.id).values():
                self._context.nomad.variables.delete(copy)

    def _begin(self, catalogue: Catalogue, runs: Mapping[str, Run]) -> None:
        nomad, ident, groups = self._context.nomad, self._job.id, []
        for name, run in runs.items():
            for source, copy in paths(name, ident).items():
                if found := nomad.variables.get(source):
                    nomad.variables.put(copy, found.items)
            settings = settings_of(self._context.consul, name, run.spec.generation)
            job = nomad.jobs.parse(job_text(catalogue, name, run.spec, settings))
            groups.append(group_of(job, name, ident, run))
        nomad.jobs.register(
            {
                "ID": ident,
                "Name": ident,
                "Type": "batch",
                "Datacenters": ["*"],
                "TaskGroups": groups,
            }
        )

    def _follow(self, runs: Mapping[str, Run], deadline: Deadline) -> None:
        left = sorted(runs)
        for allocations in self._job.looks(deadline):
            if failed := [each for each in allocations if each.over and each.status != COMPLETE]:
                raise Permanent("\n".join(map(self._why, failed)))
            left = sorted({*runs} - {each.group for each in allocations if each.status == COMPLETE})
            if not left:
                return
            self._context.say(f"waiting for {', '.join(left)}")
        raise DeadlinePassed(f"timed out after {deadline.seconds:.0f} s: {', '.join(left)}")

    def _why(self, each: Allocation) -> str:
        if each.status != FAILED:
            return f"{each.group}: {each.node_name} was lost"
        text = self._job.stderr(each)
        lines = [line[:300] for line in text.splitlines() if line.strip("+-| ")][-LINES:]
        return f"{each.group} failed on {each.node_name}: " + "\n  ".join(lines or ["no output"])
