"""Steps of operations on services: record the desired state, have Nomad run it, and wait."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import nullcontext
from http import HTTPStatus

from bob.clients.consul import Consul, Txn
from bob.clients.http import Refused
from bob.clients.nomad import Nomad
from bob.clients.nomad.jobs import Job
from bob.errors import Permanent, Temporary
from bob.keys import CATALOGUE
from bob.operations.step import DONE, LeaderContext, OperationContext, Probe, Step, needed
from bob.services.catalogue import Catalogue, Service
from bob.services.configuration.store import provide, settings_of
from bob.services.deploy.rollout import await_serving, judge, sense, turns, was_up
from bob.services.jobs import Draft, await_place, draft, marks_of, register, register_as_planned
from bob.services.pacing import paced
from bob.services.specs import (
    RecordedSpec,
    ServiceSpec,
    read_spec,
    recorded_by,
    remember_version,
    write_spec,
)
from bob.services.tls.issuing import provide_certificates
from bob.state.cluster_records import stored_catalogue
from bob.waiting import Deadline

FilesOf = Callable[[OperationContext], Mapping[str, Mapping[str, str]]]
"""Returns an operation's custom service files, by service and path ("web/service.yaml")."""

# Per service. Measured: 6 s for a 100 MB image, a minute for a database to start, and five minutes
# for Nova's ten processes on busy CPUs.
SERVING_SECONDS = 900.0


def catalogue_in(context: LeaderContext, own: Catalogue) -> Catalogue:
    """Return `own` extended with the cluster's custom services."""
    return own.extended(stored_catalogue(context.consul))


class StoreFiles(Step[OperationContext]):
    """Stores custom services in Consul, so the robot does not need the operator's directory."""

    name = "catalogue"
    title = "Store your catalogue in Consul"

    def __init__(self, files: FilesOf) -> None:
        self._files = files

    def probe(self, context: OperationContext) -> Probe:
        known = stored_catalogue(context.consul)
        for name, wanted in self._files(context).items():
            if _of(known, name) != wanted:
                return needed(f"the stored files of {name} differ")
        return DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        for name, wanted in self._files(context).items():
            txn = context.consul.txn()
            replace_files(txn, context.consul, name, wanted)
            if txn.operations and not context.leader.commit(txn).ok:
                raise Temporary(f"{CATALOGUE}{name} was changed concurrently")


def replace_files(txn: Txn, consul: Consul, name: str, wanted: Mapping[str, str]) -> None:
    """Add to `txn` the changes that replace a service's stored files with `wanted`."""
    known = _of(stored_catalogue(consul), name)
    for path in known.keys() - wanted.keys():
        txn.delete(CATALOGUE + path)
    for path, text in wanted.items():
        if known.get(path) != text:
            txn.set(CATALOGUE + path, text)


def _of(files: Mapping[str, str], service: str) -> dict[str, str]:
    return {path: text for path, text in files.items() if path.startswith(f"{service}/")}


def revertible(spec: RecordedSpec | None) -> bool:
    """Return whether the service has a previous job version to roll back to."""
    if spec is None or spec.before is None or spec.before_version is None:
        return False
    return spec.before_version != spec.job_version


def take_back(context: OperationContext, name: str, spec: RecordedSpec) -> bool:
    """Roll a service back to its previous version. Returns False if Nomad no longer has it.

    The desired state is written first, so that the reconciler works towards the same result.
    """
    if spec.before is None or spec.before_version is None:
        return False
    job = version_of(context.nomad, name, spec.before_version)
    if job is None:
        return False
    context.say(f"{name}: rolling back to the previous version")
    before = RecordedSpec(**spec.before.model_dump())
    write_spec(context.records, name, before)
    version = register_as_planned(context.nomad, job)
    write_spec(context.records, name, before.model_copy(update={"job_version": version}))
    return True


def version_of(nomad: Nomad, name: str, version: int) -> Job | None:
    """Return a version of a job, or None. Nomad keeps the latest six."""
    found = (job for job in nomad.jobs.versions(name) if job["Version"] == version)
    return next(found, None)


def known_version(nomad: Nomad, name: str, version: int) -> Job:
    """Return a version of a job. Raises `Permanent` if Nomad no longer has it."""
    job = version_of(nomad, name, version)
    if job is None:
        raise Permanent(
            f"Nomad no longer has version {version} of the job {name}",
            cure=f"Deploy it again: bob deploy {name}",
        )
    return job


SpecsOf = Callable[[OperationContext], Mapping[str, ServiceSpec]]
"""Returns the desired state of each of an operation's services, in start order."""


class RecordSpecs(Step[OperationContext]):
    """Records the desired state, which the reconciler enforces from then on."""

    name = "wish"
    title = "Record the desired state"

    def __init__(self, catalogue: Catalogue, specs: SpecsOf) -> None:
        self._catalogue = catalogue
        self._specs = specs

    def probe(self, context: OperationContext) -> Probe:
        for name, wanted in self._specs(context).items():
            known = read_spec(context.consul, name)
            if known is None or known.spec != wanted:
                return needed(f"the record of {name} differs")
        return DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        for name, wanted in self._specs(context).items():
            record_spec(context, name, wanted)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        """Restore the previous desired state and jobs. Stop new services that never came up.

        The reconciler cannot restore a job whose definition in the catalogue has since changed.
        """
        mine = recorded_by(context.consul, context.operation.id)
        kept = self._kept(context, [name for name, known in mine.items() if known.before is None])
        for name, known in mine.items():
            if name in kept or (revertible(known) and take_back(context, name, known)):
                continue
            if known.before is None and context.nomad.jobs.get(name):
                context.nomad.jobs.deregister(name)
            before = RecordedSpec(**known.before.model_dump()) if known.before else None
            write_spec(context.records, name, before)

    def _kept(self, context: OperationContext, new: Collection[str]) -> set[str]:
        """Return the new services that came up, plus the new services that they depend on."""
        up = [
            name
            for name in new
            if context.nomad.jobs.get(name) and was_up(sense(context.nomad, context.consul, name))
        ]
        needed_by_them = catalogue_in(context, self._catalogue).in_order(*up) if up else ()
        return {service.name for service in needed_by_them}.intersection(new)


def record_spec(context: OperationContext, name: str, wanted: ServiceSpec) -> None:
    """Record a service's desired state, keeping the previous one for rollback."""
    operation = context.operation.id
    known = read_spec(context.consul, name)
    if known and known.spec == wanted:
        return
    spec = (
        known.becomes(wanted, operation)
        if known
        else RecordedSpec(**wanted.model_dump(), operation=operation)
    )
    write_spec(context.records, name, spec)


def provide_all(context: OperationContext, services: Iterable[Service]) -> None:
    """Generate all secrets and certificates before any service starts.

    Services read secrets that others share with them, and a job blocks indefinitely if its own are
    missing.
    """
    for service in services:
        if service.secrets:
            provide(context.nomad.variables, context.consul, service)
        provide_certificates(context, service)


class RunJobs(Step[OperationContext]):
    """Registers the jobs, each once its dependencies are serving.

    If an instance of a version created by this operation fails, the service is rolled back before
    its other instances are touched, and the operation fails. An instance that is merely slow is
    left running. Nomad's `auto_revert` is not enough: it restores the job but not the desired
    state, which would be rolled out again.

    Running services are updated one at a time, unless `together` is set.
    """

    name = "jobs"
    title = "Submit the jobs to Nomad"
    timeout = SERVING_SECONDS

    def __init__(self, catalogue: Catalogue, specs: SpecsOf, *, together: bool = False) -> None:
        self._catalogue = catalogue
        self._specs = specs
        self._together = together
        self._current: dict[str, tuple[ServiceSpec, int]] = {}  # with the job's modify index
        # On a saturated host some check is always failing, so having served once is enough.
        self._served: dict[str, ServiceSpec] = {}

    def probe(self, context: OperationContext) -> Probe:
        for name, wanted in self._specs(context).items():
            if self._differs(context, name, wanted):
                return needed(f"the job {name} differs from the desired state")
            if self._served.get(name) == wanted:
                continue
            verdict = judge(sense(context.nomad, context.consul, name))
            if not verdict.serving:
                return needed(f"{name}: {verdict}")
        return DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        specs = self._specs(context)
        catalogue = catalogue_in(context, self._catalogue)
        services = [catalogue.service(name) for name in specs]
        provide_all(context, services)
        new = [name for name in specs if self._together or context.nomad.jobs.get(name) is None]
        same = [name for name in specs if not self._differs(context, name, specs[name])]
        for name in same:
            self._remember(context, name)
        serving: set[str] = set()

        def await_all(names: Iterable[str]) -> None:
            for name in names:
                if name not in serving:
                    self._await(context, catalogue.service(name), deadline.again())
                    serving.add(name)

        for turn in turns(services, new, same):
            await_all(turn.after)
            record_spec(context, turn.name, specs[turn.name])  # a rollback may have reset it
            with paced(context, turn.name) if turn.name in new else nullcontext():
                self._register(context, turn.name, specs[turn.name], deadline.again())
        await_all(specs)
        self._served = dict(specs)

    def _await(self, context: OperationContext, service: Service, deadline: Deadline) -> None:
        name = service.name
        known = read_spec(context.consul, name)
        mine = known is not None and known.operation == context.operation.id
        back = mine and service.update.revert and revertible(known)
        try:
            await_serving(
                context.nomad,
                context.consul,
                name,
                deadline,
                context.say,
                settled=False,
                strict=back,
            )
        except Permanent as error:
            if known is None or not back or not take_back(context, name, known):
                raise
            raise Permanent(
                f"{error}; rolled back to the previous version",
                cure=f"Fix the cause, then: bob op retry {context.operation.id}. Or cancel: bob op "
                f"abort {context.operation.id}",
            ) from error

    def _remember(self, context: OperationContext, name: str) -> None:
        job = context.nomad.jobs.get(name)
        remember_version(context.records, name, job["Version"] if job else None)

    def _register(
        self, context: OperationContext, name: str, wanted: ServiceSpec, deadline: Deadline
    ) -> None:
        made = await_place(name, lambda: self._draft(context, name, wanted), deadline, context.say)
        if not made.plan.changes:
            self._remember(context, name)
            return
        context.say(f"registering {name}")
        try:
            version = register(context.nomad, made)
        except Refused as refusal:
            if refusal.status == HTTPStatus.CONFLICT:  # modified concurrently: retry
                raise Temporary(refusal.message) from refusal
            raise
        remember_version(context.records, name, version)
        job = context.nomad.jobs.get(name)
        if job and job["Version"] == version:
            self._current[name] = wanted, job["JobModifyIndex"]

    def _differs(self, context: OperationContext, name: str, wanted: ServiceSpec) -> bool:
        """Return whether the job needs to be registered.

        Nomad parses and plans it only if the job or the desired state has changed since they last
        matched.
        """
        job = context.nomad.jobs.get(name)
        if job is None:
            return True
        state = wanted, job["JobModifyIndex"]
        if self._current.get(name) != state:
            if self._draft(context, name, wanted).plan.changes:
                return True
            self._current[name] = state
        return False

    def _draft(self, context: OperationContext, name: str, wanted: ServiceSpec) -> Draft:
        marks = marks_of(context.operation.id, context.leader.leadership().epoch)
        settings = settings_of(context.consul, name, wanted.generation)
        catalogue = catalogue_in(context, self._catalogue)
        return draft(context.nomad, catalogue, name, wanted, marks, settings)


class Settle(Step[OperationContext]):
    """Waits until Nomad's deployment has finished and the old instances have stopped."""

    name = "settled"
    title = "Wait until every instance is healthy"
    timeout = SERVING_SECONDS

    def __init__(self, specs: SpecsOf) -> None:
        self._specs = specs
        self._settled: dict[str, ServiceSpec] = {}  # see `RunJobs`

    def probe(self, context: OperationContext) -> Probe:
        for name, wanted in self._specs(context).items():
            if self._settled.get(name) == wanted:
                continue
            verdict = judge(sense(context.nomad, context.consul, name))
            if not (verdict.serving and verdict.settled):
                return needed(f"{name}: {verdict}")
        return DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        for name, wanted in self._specs(context).items():
            await_serving(
                context.nomad, context.consul, name, deadline.again(), context.say, settled=True
            )
            self._settled[name] = wanted
