"""`bob deploy`: deploy catalogue services and their dependencies.

Missing images are built on a cluster host.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from functools import cache

from bob.errors import DeadlinePassed, Permanent, Temporary, UsageError
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.provision.agents import REGISTRY_SERVICE
from bob.services.batch import COMPLETE, FAILED, BatchJob
from bob.services.catalogue import Catalogue
from bob.services.configuration.store import newest_number
from bob.services.deploy.images import (
    COPY_SECONDS,
    NAMESPACE,
    await_tags,
    lacks,
    newest,
    own_registry,
)
from bob.services.places import places_of, refuse_without_storage, wanted_services
from bob.services.release import RecordRelease, requested
from bob.services.service_operation import ServiceOperation
from bob.services.sizing import HostSize
from bob.services.specs import ServiceSpec, parse_spec, read_spec
from bob.services.steps import StoreFiles, catalogue_in
from bob.state.cluster_records import too_much_at_once
from bob.state.view import ClusterView
from bob.waiting import Clock, Deadline

RECORD_BYTES = 16 * 1024  # allowance for an operation's record, excluding its parameters
JOB = "build.nomad.hcl"
TASK = "build"
BUILD_SECONDS = 3600.0  # normally minutes, but far longer with a slow mirror or a busy host


class Deploy(ServiceOperation):
    """Deploys the services in the target, which is a space-separated list.

    The parameters are:

    - `images`: by service, an image ("name:tag") that the hosts have or can pull
    - `build`: by service, the recipe of an image that must be built
    - `catalogue`: the files of custom services, by service and then by path
    - `release`: the OpenStack release of the images
    - `built`: when the images' packages were fetched
    - `size`: the size of the smallest host
    - `single`: services that get one instance if they are new
    """

    name = "deploy"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        """Lock the services and their dependencies."""
        known = self._catalogue(request, view.catalogue)
        names = [service.name for service in known.in_order(*_services(request))]
        return tuple(f"service/{name}" for name in reversed(names))

    def check(self, request: Request, view: ClusterView) -> None:
        refuse_large(_files(request), view.catalogue)
        images = {**_images(request), **_to_build(request)}
        services = self._catalogue(request, view.catalogue).in_order(*_services(request))
        refuse_without_storage(services, lambda: places_of(view))
        for service in services:
            known = view.services.get(service.name)
            has_image = service.image or service.pull
            if has_image and not (images.get(service.name) or (known and known.get("image"))):
                raise UsageError(
                    f"no image is set for {service.name}",
                    cure=f"Deploy it with: bob deploy {request.target}",
                )

    def done(self, request: Request, view: ClusterView) -> str:
        catalogue = self._catalogue(request, view.catalogue)
        if not {*_services(request)} <= {*catalogue.names()} or not _kept(request, view):
            return ""
        if _to_build(request):
            return ""
        known = {name: parse_spec(document) for name, document in view.services.items()}
        for name, wanted in wanted_services(
            catalogue,
            _services(request),
            _images(request),
            known,
            lambda: places_of(view),
            view.generations,
            release=request.params.get("release", ""),
            size=HostSize.of(request.params),
        ).items():
            spec, job = known.get(name), view.jobs.get(name)
            if spec is None or spec.spec != wanted or spec.job_version is None:
                return ""
            if job is None or job.stopped or job.version != spec.job_version:
                return ""
            if sum(a.running and a.healthy is not False for a in job.allocations) != job.desired:
                return ""
        return f"{request.target} {'is' if len(_services(request)) == 1 else 'are'} deployed"

    def first(self, request: Request) -> tuple[Step[OperationContext], ...]:
        """Store custom services' files, record the release and build images, as needed."""
        files, images = _files(request), _to_build(request)
        kept = (StoreFiles(lambda _: files),) if files else ()
        build = (BuildImages(self.catalogue, images),) if images else ()
        return (*kept, *((RecordRelease(),) if request.params.get("built") else ()), *build)

    def specs(self, context: OperationContext) -> Mapping[str, ServiceSpec]:
        """Return the desired state of the services and their dependencies."""
        catalogue, request = catalogue_in(context, self.catalogue), context.request
        names = [service.name for service in catalogue.in_order(*_services(request))]
        known = {name: read_spec(context.consul, name) for name in names}
        recorded = {
            name for name, spec in known.items() if spec and spec.operation == context.operation.id
        }
        new = {
            name: recipe
            for name, recipe in _to_build(request).items()
            if name in names and name not in recorded
        }
        wanted = wanted_services(
            catalogue,
            _services(request),
            {**_images(request), **built(context, new)},
            {name: spec for name, spec in known.items() if spec},
            cache(lambda: places_of(context.view())),
            {name: newest_number(context.consul, name) for name in names},
            release=requested(context),
            single=request.params.get("single", ()),
            size=HostSize.of(request.params),
        )
        # Keep the specs that this operation has already recorded, even if the nodes have changed.
        return {
            name: spec.spec
            if (spec := known[name]) and spec.operation == context.operation.id
            else each
            for name, each in wanted.items()
        }

    def _catalogue(self, request: Request, stored: Mapping[str, str]) -> Catalogue:
        brought = {path: text for files in _files(request).values() for path, text in files.items()}
        return self.catalogue.extended({**stored, **brought})


def refuse_large(brought: Mapping[str, Mapping[str, str]], kept: Mapping[str, str]) -> None:
    """Raise `UsageError` if custom services' files exceed Consul's transaction limits.

    The operation's record holds all of `brought`, and each service's files are written in one
    transaction. `kept` holds the files that are already stored.
    """
    size = len(json.dumps(brought, indent=2, ensure_ascii=False).encode())
    if brought and (fault := too_much_at_once(1, size + RECORD_BYTES)):
        raise UsageError(
            f"the files of {', '.join(brought)} do not fit into one operation: {fault}",
            cure="Deploy the services one at a time, dependencies first.",
        )
    for name, files in brought.items():
        known = {path: text for path, text in kept.items() if path.startswith(f"{name}/")}
        changed = [p for p in {*known, *files} if known.get(p) != files.get(p)]
        if fault := too_much_at_once(len(changed), 0):
            raise UsageError(
                f"{name} has too many files: {fault}",
                cure="Put the content into the service's image (directory image).",
            )


def _kept(request: Request, view: ClusterView) -> bool:
    """Return whether the request's custom service files are already stored in Consul."""
    return all(
        files == {p: t for p, t in view.catalogue.items() if p.startswith(f"{name}/")}
        for name, files in _files(request).items()
    )


def _services(request: Request) -> list[str]:
    return request.target.split()


def _images(request: Request) -> Mapping[str, str]:
    found: Mapping[str, str] = request.params.get("images") or {}
    return found


def _to_build(request: Request) -> Mapping[str, str]:
    found: Mapping[str, str] = request.params.get("build") or {}
    return found


def _files(request: Request) -> Mapping[str, Mapping[str, str]]:
    found: Mapping[str, Mapping[str, str]] = request.params.get("catalogue") or {}
    return found


KIND = Deploy()


def built(context: OperationContext, images: Mapping[str, str]) -> dict[str, str]:
    """Resolve `images` (service to recipe) to references in the cluster's registry.

    Missing and outdated images are omitted. Raises `Temporary` if the registry is not responding.
    """
    if not images:
        return {}
    from bob.images.recipes import Recipes
    from bob.images.registry import trust_of_host

    registry = own_registry(context.consul, trust_of_host())
    if registry is None:
        raise Temporary(
            "the cluster's registry is not responding",
            cure=f"bob service show {REGISTRY_SERVICE}",
        )
    recipes = Recipes(release=requested(context))
    return {
        service: found
        for service, name in images.items()
        if (found := newest(registry, f"{NAMESPACE}/{name}", recipes.release.name))
        and not lacks(registry, found, recipes.packages(name))
    }


def await_replication(context: OperationContext, images: Mapping[str, str], clock: Clock) -> None:
    """Wait until `built` gets the same result from every registry instance."""
    from bob.images.registry import trust_of_host

    limit = Deadline(COPY_SECONDS, clock)
    await_tags(context.consul, trust_of_host(), {*images.values()}, requested(context), limit)


class BuildImages(Step[OperationContext]):
    """Builds images in a Nomad job, which survives a leader change and the loss of its host."""

    name = "images"
    title = "Build images from Debian packages on a host (a few minutes)"
    timeout = BUILD_SECONDS

    def __init__(
        self, catalogue: Catalogue, images: Mapping[str, str], *, fresh: bool = False
    ) -> None:
        self._fresh = fresh
        self._catalogue = catalogue
        self._images = images

    def probe(self, context: OperationContext) -> Probe:
        missing = self._missing(context)
        return needed(f"missing: {', '.join(missing)}") if missing else DONE

    def _missing(self, context: OperationContext) -> list[str]:
        there = built(context, self._images)
        return sorted({image for service, image in self._images.items() if service not in there})

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        names = ([] if self._fresh else self._missing(context)) or sorted({*self._images.values()})
        job = _job(context)
        if not job.begun:
            options = [f"--release={requested(context)}", *["--fresh"] * self._fresh]
            variables = {"id": job.id, "images": [*options, *names]}
            job.begin(self._catalogue.text(REGISTRY_SERVICE, JOB), variables)
        try:
            _follow(context, job, deadline)
        except Permanent as error:
            job.end()  # so that a retry starts a new job
            words = " ".join(names)
            raise Permanent(
                f"cannot build {', '.join(names)}: {error} If the hosts cannot download packages, "
                f"build on the workstation: bob images build {words}; bob images push {words}"
            ) from error
        context.say("waiting until every registry instance has them")
        await_replication(context, self._images, deadline.clock)
        job.end()

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        _job(context).end()


def _job(context: OperationContext) -> BatchJob:
    return BatchJob(context.nomad, f"images-{context.operation.id.lower()}", TASK)


def _follow(context: OperationContext, job: BatchJob, deadline: Deadline) -> None:
    """Report the build's progress until it completes.

    Raises `Permanent` with the last log line if it fails. A lost host is not a failure: Nomad
    restarts the build on another one.
    """
    told = ""
    for allocations in job.looks(deadline):
        if any(each.status == COMPLETE for each in allocations):
            return
        running = [each for each in allocations if not each.over]
        failed = [each for each in allocations if each.status == FAILED]
        said = next(
            (job.last_words(each) or f"{each.node_name}: starting" for each in running or failed),
            "waiting for a host to build them",
        )
        if failed and not running:
            raise Permanent(said)
        if said != told:
            context.say(said)
            told = said
    raise DeadlinePassed(f"the images are still not built after {deadline.seconds:.0f} s: {told}")
