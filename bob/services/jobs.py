"""Makes the Nomad job for a service's desired state, and registers it.

A job names the operation that made it and the leader's epoch in its meta data. Nomad replaces every
instance when that changes, so the marks stay as they are unless instances are replaced anyway.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any

from bob.clients.nomad import Nomad, Plan
from bob.clients.nomad.jobs import Job
from bob.errors import PreflightRefused, Temporary
from bob.releases import UNRECORDED
from bob.services.catalogue import Catalogue, Settings, own_catalogue, render
from bob.services.catalogue.render import DEFAULTS
from bob.services.constant_files import render_once
from bob.services.job_diff import unplaced
from bob.services.journal import to_journal
from bob.services.specs import ServiceSpec
from bob.waiting import Deadline, sleep, wait_for

GENERATION, RESTARTS = "bob_generation", "bob_restarts"
NODE, ZONE = "${node.unique.name}", "${meta.zone}"
ANY_OF = "set_contains_any"
AFFINITY_WEIGHT = 50  # of 100; Nomad's own preference to spread instances is about as strong
OPERATION, EPOCH = "bob_operation", "bob_epoch"
PEER_TLS = "bob_peer_tls"
STOP_SECONDS = 180.0
DIGEST_LENGTH = 12
TEXTS = 32  # jobs whose text is kept
PLACE_SECONDS = 60.0  # Nomad looks every 30 s for what a host did not have at first
LOOK_SECONDS = 1.0


def completed(job: Job, name: str, wanted: ServiceSpec) -> Job:
    """The job as it is desired; instances are spread over the zones."""
    groups = job["TaskGroups"]
    main = main_group(job, name)
    changed = {**main, **_places(main, wanted)}
    meta = {**(job.get("Meta") or {}), **_meta(wanted)}
    return {
        **job,
        "Meta": meta or job.get("Meta"),
        "TaskGroups": [changed if group is main else group for group in groups],
    }


def moved(job: Job, name: str, nodes: tuple[str, ...]) -> Job:
    """A job that was `completed`, for other nodes."""
    main = main_group(job, name)
    known = main.get("Constraints") or ()
    kept = [each for each in known if (each["LTarget"], each["Operand"]) != (NODE, ANY_OF)]
    changed = {**main, "Constraints": [*kept, _one_of(nodes)] if nodes else kept}
    return {**job, "TaskGroups": [changed if g is main else g for g in job["TaskGroups"]]}


def main_group(job: Job, name: str) -> dict[str, Any]:
    """The group that is called like the service, or the first one."""
    groups: list[dict[str, Any]] = job["TaskGroups"]
    return next((group for group in groups if group["Name"] == name), groups[0])


def _meta(wanted: ServiceSpec) -> dict[str, str]:
    numbers = {GENERATION: wanted.generation, RESTARTS: wanted.restarts}
    return {name: str(number) for name, number in numbers.items() if number}


def _one_of(nodes: tuple[str, ...]) -> dict[str, Any]:
    return {"LTarget": NODE, "RTarget": ",".join(nodes), "Operand": ANY_OF}


def _places(group: dict[str, Any], wanted: ServiceSpec) -> dict[str, Any]:
    spreads = [{"Attribute": ZONE, "Weight": 50, "SpreadTarget": None}]
    found: dict[str, Any] = {"Spreads": group.get("Spreads") or spreads}
    if wanted.nodes:
        found["Constraints"] = [*(group.get("Constraints") or ()), _one_of(wanted.nodes)]
    affinities = [
        {**_one_of(nodes), "Weight": weight}
        for nodes, weight in ((wanted.near, AFFINITY_WEIGHT), (wanted.far, -AFFINITY_WEIGHT))
        if nodes
    ]
    if affinities:
        found["Affinities"] = [*(group.get("Affinities") or ()), *affinities]
    return found


@dataclass(frozen=True)
class Draft:
    """A job that could be registered, and Nomad's plan for it."""

    job: Job
    plan: Plan


def marks_of(operation: str, epoch: int) -> dict[str, str]:
    """The marks that an operation under a leader puts on a job."""
    return {OPERATION: operation, EPOCH: str(epoch)}


@lru_cache(maxsize=1024)
def definition(
    catalogue: Catalogue, name: str, image: str | None, release: str = UNRECORDED
) -> str:
    """A digest of all that makes the job but for the number of instances and the configuration."""
    service = catalogue.service(name)
    text = render(catalogue, service, image, Settings(release=release))
    text += "journal" if service.logs == "journal" else ""
    text += "once" if _is_bundled(name) else ""
    return hashlib.sha256(text.encode()).hexdigest()[:DIGEST_LENGTH]


def _is_bundled(name: str) -> bool:
    return name in own_catalogue().names()


def is_current(catalogue: Catalogue, name: str, wanted: ServiceSpec) -> bool:
    """Whether what runs is of the definition in this catalogue, not of another release."""
    return wanted.definition == definition(catalogue, name, wanted.image, wanted.openstack)


def job_text(catalogue: Catalogue, name: str, wanted: ServiceSpec, settings: Settings) -> str:
    """The job in HCL for a desired state and its configuration. See `render`."""
    placed = replace(
        settings, nodes=wanted.nodes, release=wanted.openstack, defaults=wanted.defaults
    )
    return _job_text(catalogue, name, wanted.count, wanted.image, placed)


@lru_cache(maxsize=TEXTS)
def _job_text(
    catalogue: Catalogue, name: str, count: int, image: str | None, settings: Settings
) -> str:
    """An operation looks at its jobs again and again: the same text is made once."""
    service = catalogue.service(name).model_copy(update={"count": count})
    return render(catalogue, service, image, settings)


def draft(
    nomad: Nomad,
    catalogue: Catalogue,
    name: str,
    wanted: ServiceSpec,
    marks: Mapping[str, str] | None = None,
    settings: Settings = DEFAULTS,
) -> Draft:
    """Make the job of a service and let Nomad plan it.

    `marks` are put on a job that is new or whose instances are replaced. A registered job of
    another definition than this Bob has in its catalogue keeps it, unless it is `wanted` so: only
    how many instances there are, and where, follows the desired state.
    `settings` are the configuration of the desired generation.
    """
    known = nomad.jobs.get(name)
    if known and not known["Stop"] and not is_current(catalogue, name, wanted):
        job = moved(with_count(known, name, wanted.count), name, wanted.nodes)
        if wanted.restarts:
            job = _marked(job, {RESTARTS: str(wanted.restarts)})
        return Draft(job, nomad.jobs.plan(job))
    parsed = nomad.jobs.parse(job_text(catalogue, name, wanted, settings))
    job = completed(parsed, name, wanted)
    if catalogue.service(name).peer_tls:
        job = _marked(job, {PEER_TLS: "true"})
    if catalogue.service(name).logs == "journal":
        job = to_journal(job)
    if _is_bundled(name):  # an operator's job stays as written
        job = render_once(job)
    kept = _marked(job, _marks(known))
    plan = nomad.jobs.plan(kept)
    if marks and plan.changes and (known is None or known["Stop"] or _replaces(plan)):
        kept = _marked(job, marks)
        plan = nomad.jobs.plan(kept)
    return Draft(kept, plan)


def register(nomad: Nomad, made: Draft) -> int | None:
    """Register exactly what was planned; Nomad's version of the job then, None when it moved on.

    Raises `Refused` when somebody changed the job since it was planned.
    """
    nomad.operator.prepare_scheduler()  # else tasks would end at what is kept free for them
    if needs_full_restart(made.plan):
        made = _after_stop(nomad, made.job)
    done = nomad.jobs.register(made.job, made.plan.index)
    job = nomad.jobs.get(made.job["ID"])
    if job is None:
        return None
    # For a job that was registered like this already Nomad answers with its other index.
    same = done.index in (job["JobModifyIndex"], job.get("ModifyIndex"))
    return job["Version"] if same else None


def needs_full_restart(plan: Plan) -> bool:
    """Whether TLS between the instances is switched on or off: old and new ones cannot connect."""
    fields = plan.diff.get("Fields") or () if plan.diff_type == "Edited" else ()
    return any(each["Name"] == f"Meta[{PEER_TLS}]" and each["Type"] != "None" for each in fields)


def _after_stop(nomad: Nomad, job: Job) -> Draft:
    """Stop all instances, and plan the job again."""
    name = job["ID"]
    nomad.jobs.deregister(name)
    wait_for(
        lambda: all(each.over for each in nomad.state.allocations(name)),
        what=f"all instances of {name} have stopped",
        deadline=STOP_SECONDS,
        interval=LOOK_SECONDS,
        late=Temporary,
    )
    return Draft(job, nomad.jobs.plan(job))


def register_as_planned(nomad: Nomad, job: Job) -> int | None:
    """Register a whole job, whatever is registered now; its version then. See `register`."""
    running = {**job, "Stop": False}
    return register(nomad, Draft(running, nomad.jobs.plan(running)))


def with_count(job: Job, name: str, count: int) -> Job:
    """The job with so many instances in its main group: the one called like the service."""
    main = main_group(job, name)
    changed = [{**g, "Count": count} if g is main else g for g in job["TaskGroups"]]
    return {**job, "TaskGroups": changed}


def _replaces(plan: Plan) -> bool:
    return any(counts.get("DestructiveUpdate") for counts in plan.updates.values())


def _marks(known: Job | None) -> dict[str, str]:
    meta = (known or {}).get("Meta") or {}
    return {name: meta[name] for name in (OPERATION, EPOCH) if name in meta}


def _marked(job: Job, marks: Mapping[str, str]) -> Job:
    return {**job, "Meta": {**(job.get("Meta") or {}), **marks}} if marks else job


def await_place(
    name: str, make: Callable[[], Draft], deadline: Deadline, say: Callable[[str], None]
) -> Draft:
    """A draft of `make` that changes nothing or has a host for each instance.

    Nomad knows a host that has just come back, but not yet all that it has. Raises
    `PreflightRefused` when there is no place after `PLACE_SECONDS` either.
    """
    limit = Deadline(min(PLACE_SECONDS, deadline.left()), deadline.clock)
    while True:
        made = make()
        reasons = unplaced(made.plan) if made.plan.changes else ()
        if not reasons:
            return made
        if limit.passed():
            raise PreflightRefused(
                f"{name}: the cluster cannot place it; its job was not changed:\n  "
                + "\n  ".join(reasons),
                cure="Add nodes, or bring back those that are down or in maintenance (bob status).",
            )
        say(f"waiting for a placement: {reasons[0]}")
        sleep(LOOK_SECONDS, deadline.clock)
