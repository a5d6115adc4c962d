"""Builds and registers the Nomad job for a service's desired state.

A job's metadata carries marks: the operation that created it and the leader epoch. Nomad replaces
every instance when metadata changes, so the marks are updated only when instances are replaced
anyway.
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
from bob.services.job_diff import cure_for, unplaced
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
TEXTS = 32  # size of the cache of rendered jobs
PLACE_SECONDS = 60.0  # Nomad checks a host for new capabilities every 30 s
LOOK_SECONDS = 1.0


def completed(job: Job, name: str, wanted: ServiceSpec) -> Job:
    """Return the job with the desired placement and metadata, spread across zones."""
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
    """Return a `completed` job constrained to different nodes."""
    main = main_group(job, name)
    known = main.get("Constraints") or ()
    kept = [each for each in known if (each["LTarget"], each["Operand"]) != (NODE, ANY_OF)]
    changed = {**main, "Constraints": [*kept, _one_of(nodes)] if nodes else kept}
    return {**job, "TaskGroups": [changed if g is main else g for g in job["TaskGroups"]]}


def main_group(job: Job, name: str) -> dict[str, Any]:
    """Return the task group named after the service, or else the first one."""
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
    constraints = [{"LTarget": NODE, "RTarget": node, "Operand": "!="} for node in wanted.excluded]
    if wanted.nodes:
        constraints.append(_one_of(wanted.nodes))
    if constraints:
        found["Constraints"] = [*(group.get("Constraints") or ()), *constraints]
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
    """Return the job metadata that identifies an operation and a leader epoch."""
    return {OPERATION: operation, EPOCH: str(epoch)}


@lru_cache(maxsize=1024)
def definition(
    catalogue: Catalogue, name: str, image: str | None, release: str = UNRECORDED
) -> str:
    """Return a digest of a job's definition, excluding its desired count and configuration."""
    service = catalogue.service(name)
    text = render(catalogue, service, image, Settings(release=release))
    text += "journal" if service.logs == "journal" else ""
    text += "once" if _is_bundled(name) else ""
    return hashlib.sha256(text.encode()).hexdigest()[:DIGEST_LENGTH]


def _is_bundled(name: str) -> bool:
    return name in own_catalogue().names()


def is_current(catalogue: Catalogue, name: str, wanted: ServiceSpec) -> bool:
    """Return whether `wanted` uses this catalogue's job definition, not another release's."""
    return wanted.definition == definition(catalogue, name, wanted.image, wanted.openstack)


def job_text(catalogue: Catalogue, name: str, wanted: ServiceSpec, settings: Settings) -> str:
    """Render the HCL job for a desired state and its configuration. See `render`."""
    placed = replace(
        settings, nodes=wanted.nodes, release=wanted.openstack, defaults=wanted.defaults
    )
    return _job_text(catalogue, name, wanted.count, wanted.image, placed)


@lru_cache(maxsize=TEXTS)
def _job_text(
    catalogue: Catalogue, name: str, count: int, image: str | None, settings: Settings
) -> str:
    """Render a job. Cached, because an operation probes the same jobs repeatedly."""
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
    """Build a service's job and have Nomad plan it.

    `marks` are applied if the job is new or its instances are replaced. `settings` is the
    configuration of the desired generation. If `wanted` refers to a definition other than this
    catalogue's, the running job is kept, and only its count, nodes and restart counter are updated.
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
    """Register the planned job. Returns its version, or None if it has already changed again.

    Raises `Refused` if the job was modified after it was planned.
    """
    nomad.operator.prepare_scheduler()  # or tasks are killed at their memory reservation
    if needs_full_restart(made.plan):
        made = _after_stop(nomad, made.job)
    done = nomad.jobs.register(made.job, made.plan.index)
    job = nomad.jobs.get(made.job["ID"])
    if job is None:
        return None
    # If the job was already registered unchanged, Nomad returns its ModifyIndex instead.
    same = done.index in (job["JobModifyIndex"], job.get("ModifyIndex"))
    return job["Version"] if same else None


def needs_full_restart(plan: Plan) -> bool:
    """Return whether the plan toggles peer TLS, so that old and new instances cannot connect."""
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
    """Plan and register a complete job over the current one. Returns as `register` does."""
    running = {**job, "Stop": False}
    return register(nomad, Draft(running, nomad.jobs.plan(running)))


def with_count(job: Job, name: str, count: int) -> Job:
    """Return the job with its main group scaled to `count`."""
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
    """Call `make` until its draft changes nothing or places every instance, and return it.

    Nomad needs time to detect the capabilities of a host that has just returned. Raises
    `PreflightRefused` if placement still fails after `PLACE_SECONDS`.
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
                cure=cure_for(reasons),
            )
        say(f"waiting for a placement: {reasons[0]}")
        sleep(LOOK_SECONDS, deadline.clock)
