"""Task logging to the host's journal, under the identifier <service>.<task>.

Nomad's own log collection costs one or two constantly waking processes per task. A batch job reads
the journal, so that reading needs only Nomad's API.
"""

from __future__ import annotations

import secrets
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from bob.clients.http import Refused, Unreachable
from bob.clients.nomad import Nomad
from bob.clients.nomad.jobs import STDERR, STDOUT, Job, TaskPlace, map_tasks
from bob.errors import BobError, Temporary
from bob.services.batch import COMPLETE, BatchJob
from bob.services.catalogue import own_catalogue
from bob.waiting import Deadline

PRIORITIES = {STDOUT: "6", STDERR: "3"}  # the same as Docker's journald driver
READER, TASK = "journal.nomad.hcl", "read"
READ_SECONDS = 60.0
PLACED_SECONDS = 10.0


def identifier(service: str, task: str) -> str:
    """Return a task's syslog identifier, for `journalctl -t`."""
    return f"{service}.{task}"


def to_journal(job: Job) -> Job:
    """Return the job with its Docker and raw_exec tasks logging to the journal."""
    return map_tasks(job, lambda task: _journaled(job["ID"], task))


def _journaled(service: str, task: dict[str, Any]) -> dict[str, Any]:
    name, config = identifier(service, task["Name"]), task.get("Config") or {}
    if task.get("Driver") == "docker":
        changed: dict[str, Any] = {"logging": [{"type": "journald", "config": [{"tag": name}]}]}
    elif task.get("Driver") == "raw_exec":
        options = [
            f"--identifier={name}",
            f"--priority={PRIORITIES[STDOUT]}",
            f"--stderr-priority={PRIORITIES[STDERR]}",
            "--level-prefix=false",
        ]
        words = [*options, "--", config["command"], *config.get("args", ())]
        changed = {"command": "systemd-cat", "args": words}
    else:
        return task
    logs = {**(task.get("LogConfig") or {}), "Disabled": True}
    return {**task, "Config": config | changed, "LogConfig": logs}


def read_logs(
    nomad: Nomad, service: str, places: Sequence[TaskPlace], stream: str, size: int
) -> dict[TaskPlace, str | BobError]:
    """Return the last `size` bytes of each task's log (journal or Nomad), or the read error."""
    job = nomad.jobs.get(service)
    journaled = {
        task["Name"]
        for group in (job["TaskGroups"] if job else ())
        for task in group.get("Tasks") or ()
        if (task.get("LogConfig") or {}).get("Disabled")
    }
    asked = [place for place in places if place.task in journaled]
    texts = _read_journals(nomad, service, asked, stream, size) if asked else {}
    found: dict[TaskPlace, str | BobError] = {}
    for place in places:
        if place in asked:
            found[place] = texts.get((place.node_name, place.task), _unread(service, place))
            continue
        try:
            found[place] = nomad.rollouts.log(place.allocation, place.task, stream, size)
        except (Refused, Unreachable) as error:
            found[place] = error
    return found


def _unread(service: str, place: TaskPlace) -> BobError:
    return Temporary(
        f"{place.node_name} is down, in maintenance or overloaded; on that host run: "
        f"journalctl -t {identifier(service, place.task)}"
    )


def _read_journals(
    nomad: Nomad, service: str, places: Sequence[TaskPlace], stream: str, size: int
) -> dict[tuple[str, str], str]:
    """Read journal tails, keyed by node and task. Nodes that time out are omitted."""
    nodes, tasks = sorted({p.node_name for p in places}), sorted({p.task for p in places})
    job = BatchJob(nomad, f"logs-{secrets.token_hex(8)}", TASK)
    words = [job.id, PRIORITIES[stream], str(size), *(identifier(service, task) for task in tasks)]
    variables = {"id": job.id, "nodes": ",".join(nodes), "words": words}
    found: dict[tuple[str, str], str] = {}
    try:
        job.begin(own_catalogue().shared(READER), variables)
        for each in job.await_all(Deadline(READ_SECONDS), Deadline(PLACED_SECONDS)):
            if each.status == COMPLETE:
                with suppress(Refused, Unreachable):
                    whole = (size + len(job.id)) * len(tasks)
                    texts = nomad.rollouts.log(each.id, TASK, STDOUT, whole).split(job.id)
                    found |= {(each.node_name, t): x for t, x in zip(tasks, texts, strict=False)}
    finally:
        with suppress(BobError):  # Nomad eventually garbage-collects a dead job
            job.end()
    return found
