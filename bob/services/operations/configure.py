"""`bob config set`: change a service's configuration."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import lru_cache
from pathlib import Path
from typing import Any

from bob.errors import Permanent, UsageError
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.services.catalogue import Catalogue, Service, as_text
from bob.services.configuration.store import Generation, generation, newest, write
from bob.services.ha_password import UpdateHaPassword, changes_admin_password
from bob.services.jobs import definition, job_text
from bob.services.service_operation import ServiceOperation
from bob.services.specs import RecordedSpec, ServiceSpec, parse_spec, read_spec
from bob.services.steps import catalogue_in
from bob.services.tls.switch import without_tls
from bob.state.cluster_records import too_much_at_once
from bob.state.view import ClusterView
from bob.waiting import Deadline
from inventory.document import NotText, decode

LARGEST_TEXT = 64 * 1024  # bytes per template override; the operation's record holds a copy
TRIAL_IMAGE = "trial:0"  # placeholder image for test-rendering a job
JUDGED = 8  # size of the cache of validated changes
TAKEN_BACK = "/taken-back"  # suffix of the operation id in the generation that rolls it back


class Configure(ServiceOperation):
    """Writes a new configuration generation and rolls it out.

    Parameters: `values` and `texts`, where None resets an entry to its default, and `secrets`, the
    names of secrets that have changed. Alternatively, `to` restores the generation with that
    number.
    """

    name = "configure"

    def check(self, request: Request, view: ClusterView) -> None:
        """Validate the values again, since any client can submit a request."""
        catalogue = self.known(view)
        service = catalogue.service(request.target)
        if request.params.get("to") is not None:
            return
        change = change_of(request)
        if not (change.values or change.texts or change.secrets):
            raise UsageError("no change was given", cure="Give a parameter and its value.")
        made = changed(catalogue, service, Generation(), change)
        if made.texts:  # otherwise the leader test-renders it before writing anything
            refuse_broken(catalogue, service, made)

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        name = request.target
        specs = {name: parse_spec(view.services[name])} if name in view.services else {}
        if without_tls(self.known(view), specs):
            yield (
                f"an older release deployed {name}: changes that need a restart take effect with "
                f"bob deploy {name}"
            )

    def first(self, request: Request) -> tuple[Step[OperationContext], ...]:
        """Write the configuration, whether or not the service is deployed."""
        return (WriteGeneration(self.catalogue),)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        last = (UpdateHaPassword(self.catalogue),) if changes_admin_password(request) else ()
        return (*super().steps(request), *last)

    def change(self, context: OperationContext, known: RecordedSpec) -> ServiceSpec | None:
        """Return the spec for the new generation, or None if no rollout is due.

        None is due, for example, if `config_update` is `pinned` or only live parameters changed.
        """
        name = context.target
        catalogue = catalogue_in(context, self.catalogue)
        service = catalogue.service(name)
        latest = newest(context.consul, name)
        if service.config_update == "pinned" or latest.operation != context.operation.id:
            return None
        if service.certificates and not known.tls:
            return None  # switching to TLS takes a deployment, which updates dependencies first
        if not needs_restart(service, generation(context.consul, name, known.generation), latest):
            return None
        changes = {
            "generation": latest.number,
            "definition": definition(catalogue, name, known.image, known.openstack),
        }
        return known.spec.model_copy(update=changes)


class WriteGeneration(Step[OperationContext]):
    """Stores the new values and templates in Consul as the latest generation."""

    name = "generation"
    title = "Write the new configuration"

    def __init__(self, catalogue: Catalogue) -> None:
        self._catalogue = catalogue

    def probe(self, context: OperationContext) -> Probe:
        known = newest(context.consul, context.target)
        if known.operation == context.operation.id or same(known, self._wanted(context, known)):
            return DONE
        return needed("it is not written")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        """Write the generation, after checking that the job renders with it."""
        known = newest(context.consul, context.target)
        if known.operation == context.operation.id:
            return
        made = self._wanted(context, known).model_copy(update={"number": known.number + 1})
        catalogue = catalogue_in(context, self._catalogue)
        spec = read_spec(context.consul, context.target)
        refuse_broken(catalogue, catalogue.service(context.target), made, spec)
        _write(context, made, context.operation.id)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        """Restore the previous configuration as a new generation, since numbers only increase.

        Secrets are not rolled back, because their old values are not kept.
        """
        known = newest(context.consul, context.target)
        if known.operation != context.operation.id:
            return
        before = generation(context.consul, context.target, known.number - 1)
        _write(context, before, context.operation.id + TAKEN_BACK)

    def _wanted(self, context: OperationContext, known: Generation) -> Generation:
        to = context.request.params.get("to")
        if to is not None:
            return generation(context.consul, context.target, int(to)).model_copy(
                update={"secrets": ()}
            )
        catalogue = catalogue_in(context, self._catalogue)
        service = catalogue.service(context.target)
        return changed(catalogue, service, known, change_of(context.request))


def _write(context: OperationContext, wanted: Generation, operation: str) -> None:
    made = wanted.model_copy(
        update={
            "at": datetime.now(UTC).isoformat(timespec="seconds"),
            "by": context.operation.requested_by,
            "operation": operation,
        }
    )
    spec = read_spec(context.consul, context.target)
    used = {spec.generation, *([spec.before.generation] if spec.before else [])} if spec else set()
    write(context.consul, context.leader.commit, context.target, made, frozenset(used))


@dataclass(frozen=True)
class Change:
    """A configuration change: values (as text) and templates, where None resets to the default.

    `secrets` names secrets that have already been stored.
    """

    values: Mapping[str, str | None] = field(default_factory=dict)
    texts: Mapping[str, str | None] = field(default_factory=dict)
    secrets: tuple[str, ...] = ()

    def __hash__(self) -> int:
        """Hash explicitly, because the mapping fields are not hashable."""
        return hash((*map(frozenset, (self.values.items(), self.texts.items())), self.secrets))


def changed(
    catalogue: Catalogue, service: Service, before: Generation, change: Change
) -> Generation:
    """Apply a change, giving an unnumbered generation. Raises `UsageError` listing all errors."""
    values, faults = _judged(catalogue, service.name, change)
    if faults:
        raise _refused(service, faults)
    made = Generation(
        values=_merged(before.values, values),
        texts=_merged(before.texts, change.texts),
        secrets=tuple(sorted(change.secrets)),
    )
    if fault := _too_much(before, made):
        raise _refused(service, (fault,))
    return made


def refuse_broken(
    catalogue: Catalogue, service: Service, made: Generation, wanted: ServiceSpec | None = None
) -> None:
    """Raise `UsageError` if the job cannot be rendered with this configuration.

    The rollout would otherwise fail only after the configuration is stored. Given `wanted`, the
    text is the one that the rollout registers, so the rollout gets it from the cache.
    """
    image = TRIAL_IMAGE if service.driver == "docker" else None
    try:
        job_text(
            catalogue, service.name, wanted or ServiceSpec(count=1, image=image), made.settings
        )
    except Permanent as error:
        raise _refused(service, (error.message,)) from error


def _too_much(before: Generation, made: Generation) -> str:
    """Explain why `store.write` would exceed Consul's transaction limits, or return ""."""
    names = {*before.values, *made.values}
    differing = [name for name in names if before.values.get(name) != made.values.get(name)]
    files = [
        file
        for file in {*before.texts, *made.texts}
        if before.texts.get(file) != made.texts.get(file)
    ]
    beside = 3  # the number, twice, and the whole generation as JSON
    return too_much_at_once(
        beside + len(made.values) + len(differing) + len(files),
        len(made.model_dump_json(indent=2).encode())
        + 2 * sum(len(value.encode()) for value in made.values.values())
        + sum(len(made.texts.get(file, "").encode()) for file in files),
    )


def _refused(service: Service, faults: Iterable[str]) -> UsageError:
    return UsageError(
        f"invalid configuration for {service.name}; nothing was changed:\n  " + "\n  ".join(faults),
        cure=f"List its parameters: bob config get {service.name}",
    )


@lru_cache(maxsize=JUDGED)
def _judged(
    catalogue: Catalogue, name: str, change: Change
) -> tuple[Mapping[str, str | None], tuple[str, ...]]:
    """Return a change's normalized values ("TRUE" becomes "true") and its validation errors.

    Cached, because the command, the operation's check and its step all validate the same change.
    """
    service = catalogue.service(name)
    values: dict[str, str | None] = {}
    faults = [f"{each}: unknown secret" for each in change.secrets if each not in service.secrets]
    for each, text in sorted(change.values.items()):
        try:
            values[each] = _stored(service, each, text)
        except ValueError as error:
            faults.append(f"{each}: {error}")
    return values, (*faults, *_wrong_texts(service, change))


def _stored(service: Service, name: str, text: str | None) -> str | None:
    """Normalize a value for storage. Raises `ValueError` if it is invalid."""
    known = service.parameters.get(name)
    if known is None:
        names = ", ".join(service.settings) or "none"
        raise ValueError(f"unknown parameter; available: {names}")
    if known.secret:
        raise ValueError(f"is secret; set it with --secret {name}")
    return None if text is None else as_text(known.parse(text))


def _wrong_texts(service: Service, change: Change) -> Iterator[str]:
    for file, text in sorted(change.texts.items()):
        if file not in service.templates:
            names = ", ".join(service.templates) or "none"
            yield f"{file}: unknown template; available: {names}"
        elif text is not None and len(text.encode()) > LARGEST_TEXT:
            yield f"{file}: has {len(text.encode())} bytes; the limit is {LARGEST_TEXT}"


def _merged(before: Mapping[str, str], change: Mapping[str, str | None]) -> dict[str, str]:
    merged = {**before, **change}
    return {name: text for name, text in sorted(merged.items()) if text is not None}


def same(one: Generation, other: Generation) -> bool:
    """Return whether two generations are equivalent. A changed secret is a difference."""
    return not other.secrets and (one.values, one.texts) == (other.values, other.texts)


def needs_restart(service: Service, one: Generation, other: Generation) -> bool:
    """Return whether two generations differ in anything but live parameters."""
    if other.secrets or one.texts != other.texts:
        return True
    return any(
        name not in service.parameters or not service.parameters[name].live
        for name in {*one.values, *other.values}
        if one.values.get(name) != other.values.get(name)
    )


def params_of(change: Change) -> dict[str, Any]:
    """Serialize a change as operation parameters, which contain no secret values."""
    return {
        "values": dict(change.values),
        "texts": dict(change.texts),
        "secrets": sorted(change.secrets),
    }


def change_of(request: Request) -> Change:
    """Read the change from a request's parameters."""
    params = request.params
    return Change(
        dict(params.get("values") or {}),
        dict(params.get("texts") or {}),
        tuple(params.get("secrets") or ()),
    )


def parse_values(texts: Iterable[str]) -> dict[str, str]:
    """Parse arguments like "workers=4". Raises `UsageError`, which never echoes a value."""
    found: dict[str, str] = {}
    for text in texts:
        name, equals, value = text.partition("=")
        if not equals or not name:
            raise UsageError(f"{name!r} has no value", cure="Write NAME=VALUE.")
        if name in found:
            raise UsageError(f"{name} is given twice", cure="Give it once.")
        found[name] = value
    return found


def parse_templates(texts: Iterable[str]) -> dict[str, str | None]:
    """Read the files in options like "keystone.conf=./mine". An empty path resets the template."""
    found: dict[str, str | None] = {}
    for text in texts:
        name, equals, path = text.partition("=")
        if not equals or not name:
            raise UsageError(f"--template {text!r} has no path", cure="Write FILE=PATH.")
        try:
            found[name] = decode(Path(path).read_bytes()) if path else None
        except (OSError, NotText) as error:
            raise UsageError(f"{path} is not a readable text file: {error}") from error
    return found


KIND = Configure()
