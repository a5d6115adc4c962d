"""What is desired of a service, and the job in Nomad that follows from it.

`ServiceSpec` is the desired state, as kept in `bob/services/<name>`; only the robot writes it. The
rest makes its job, says what Nomad would do about it, and registers it.

A job names the operation that made it and the leader's epoch in its meta data. Nomad replaces every
instance when that changes, so the marks stay as they are unless instances are replaced anyway.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any

from pydantic import BaseModel, ConfigDict

from bob.clients.consul import Consul, KvEntry
from bob.clients.nomad import Nomad, Plan
from bob.clients.nomad.jobs import Job
from bob.errors import PreflightRefused, Temporary
from bob.keys import SERVICES
from bob.releases import UNRECORDED
from bob.services.catalogue import Catalogue, Settings, render
from bob.services.catalogue.render import DEFAULTS
from bob.services.journal import to_journal
from bob.state.cluster_records import ClusterRecords
from bob.waiting import Deadline, sleep, wait_for

# Nomad's names for what happens to instances, in the order shown.
UPDATES = {
    "Place": "place",
    "DestructiveUpdate": "replace",
    "InPlaceUpdate": "update in place",
    "Migrate": "move",
    "Stop": "stop",
}
WHOLE = {"Added": "added", "Deleted": "removed"}  # one line, not one for each of its fields
SHOWN = 60  # characters of a value; a template is longer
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


class ServiceSpec(BaseModel):
    """The desired state of a service.

    `count`: instances, each on a node of its own. `image`: "name:tag" on the hosts, or None.
    `definition`: digest of the job's definition that was rolled out, so that a Bob with another
    catalogue replaces nothing by itself. `scaled`: an operator settled the count, which then does
    not follow the size of the cluster. `generation`: the configuration that the instances run with.
    `restarts`: raised to replace every instance. `nodes`: the only nodes that may hold one; empty:
    any. `near` and `far`: nodes that are sought and avoided. `routes`: what routers know of it also
    while no instance runs. `tls`: the definition that was rolled out has certificates. `release`:
    the OpenStack release of a pulled image. `defaults`: those that follow the size of the hosts.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    count: int
    image: str | None = None
    definition: str = ""
    scaled: bool = False
    generation: int = 0
    restarts: int = 0
    nodes: tuple[str, ...] = ()
    near: tuple[str, ...] = ()
    far: tuple[str, ...] = ()
    routes: tuple[str, ...] = ()
    tls: bool = False
    release: str = ""
    defaults: Mapping[str, int] = {}

    @property
    def openstack(self) -> str:
        """The release that its job is rendered for."""
        return self.release or UNRECORDED


class RecordedSpec(ServiceSpec):
    """A spec as it is recorded, with its history.

    `job_version`: Nomad's version of the job when it was last known to be as desired. `operation`:
    the id of the operation that recorded it, `before` what was desired before that, or None, and
    `before_version` the version of the job then. `keys_due`: when the next of the keys that sign
    is to be changed, in Unix time. `certificates_for`: see the duty `service-certificates`.
    """

    job_version: int | None = None
    operation: str = ""
    before: ServiceSpec | None = None
    before_version: int | None = None
    keys_due: float | None = None
    certificates_for: str = ""

    @property
    def spec(self) -> ServiceSpec:
        """The desired state without its history."""
        return ServiceSpec(**{name: getattr(self, name) for name in ServiceSpec.model_fields})

    def becomes(self, wanted: ServiceSpec, operation: str) -> RecordedSpec:
        """What an operation makes of it; the same operation may do so again."""
        again = self.operation == operation
        return RecordedSpec(
            **wanted.model_dump(),
            job_version=self.job_version,
            operation=operation,
            before=self.before if again else self.spec,
            before_version=self.before_version if again else self.job_version,
            keys_due=self.keys_due,
        )


def parse_spec(document: Mapping[str, Any]) -> RecordedSpec:
    """A desired state from its JSON document."""
    return RecordedSpec.model_validate(document)


def read_spec(consul: Consul, name: str) -> RecordedSpec | None:
    """What is desired of a service, or None when nothing is."""
    entry = consul.kv.get(SERVICES + name)
    return parse_spec(entry.json()) if entry else None


def read_specs(consul: Consul) -> dict[str, RecordedSpec]:
    """What is desired of all services."""
    return {
        entry.key.removeprefix(SERVICES): parse_spec(entry.json())
        for entry in consul.kv.list(SERVICES)
    }


def recorded_by(consul: Consul, operation: str) -> dict[str, RecordedSpec]:
    """The services whose desired state is that of an operation."""
    return {name: spec for name, spec in read_specs(consul).items() if spec.operation == operation}


def write_spec(records: ClusterRecords, name: str, spec: RecordedSpec | None) -> None:
    """Desire this of a service from now on, or nothing."""
    records.put(SERVICES + name, spec.model_dump_json(indent=2) if spec else None)


def change_spec(
    records: ClusterRecords, name: str, change: Callable[[RecordedSpec], RecordedSpec]
) -> None:
    """Make of a desired state what `change` makes of it as it is now; what is gone stays gone."""

    def changed(entry: KvEntry | None) -> str | None:
        return change(parse_spec(entry.json())).model_dump_json(indent=2) if entry else None

    records.change(SERVICES + name, changed)


def remember_version(records: ClusterRecords, name: str, version: int | None) -> None:
    """Keep Nomad's version of the job, so that a change by somebody else is seen."""
    change_spec(records, name, lambda spec: spec.model_copy(update={"job_version": version}))


def describe(plan: Plan) -> tuple[str, ...]:
    """What registering would do, or nothing."""
    if not plan.changes:
        return ()
    if plan.diff_type == "Added":
        return ("new job", *_updates(plan))
    return (*_differences(plan.diff, ""), *_updates(plan))


def unplaced(plan: Plan) -> tuple[str, ...]:
    """Why there is no host for some instances, one line for each group, in Nomad's terms."""
    return tuple(_reason(group, metrics) for group, metrics in sorted(plan.unplaced.items()))


def _updates(plan: Plan) -> Iterator[str]:
    for group, counts in sorted(plan.updates.items()):
        doing = [f"{word} {counts[name]}" for name, word in UPDATES.items() if counts.get(name)]
        if doing:
            yield f"group {group}: {', '.join(doing)}"


def _differences(part: Mapping[str, Any], place: str) -> Iterator[str]:
    """Changed fields of a diff and of everything inside it."""
    for field in part.get("Fields") or ():
        if field["Type"] != "None":
            old, new = (_short(field[side]) for side in ("Old", "New"))
            yield f"{place}{field['Name']}: {old} -> {new}"
    for kind, name in (("TaskGroups", "group "), ("Tasks", "task "), ("Objects", "")):
        for inner in part.get(kind) or ():
            inside = f"{place}{name}{inner['Name']}"
            if inner["Type"] in WHOLE and (name or inner["Name"] == "Template"):
                yield f"{inside}{_destination(inner)}: {WHOLE[inner['Type']]}"
            elif inner["Type"] != "None":
                yield from _differences(inner, f"{inside} ")


def _destination(template: Mapping[str, Any]) -> str:
    fields = template.get("Fields") or ()
    return "".join(f" {f['Old'] or f['New']}" for f in fields if f["Name"] == "DestPath")


def _short(value: str) -> str:
    line = " ".join(value.split()) or "(none)"
    return line if len(line) <= SHOWN else line[: SHOWN - 1] + "…"


def _reason(group: str, metrics: Mapping[str, Any]) -> str:
    more = 1 + (metrics.get("CoalescedFailures") or 0)
    reasons = [f"{metrics.get('NodesEvaluated', 0)} hosts evaluated"]
    for key, words in (
        ("ConstraintFiltered", "{count} excluded by {name}"),
        ("ClassFiltered", "{count} of class {name} excluded"),
        ("DimensionExhausted", "{count} without enough {name}"),
    ):
        for name, count in sorted((metrics.get(key) or {}).items()):
            reasons.append(words.format(name=name, count=count))
    return f"group {group}: no host for {more} instance(s): {', '.join(reasons)}"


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
    return hashlib.sha256(text.encode()).hexdigest()[:DIGEST_LENGTH]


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
        what=f"all instances of {name} have stopped", deadline=STOP_SECONDS,
        interval=LOOK_SECONDS, late=Temporary,
    )  # fmt: skip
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
