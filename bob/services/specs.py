"""The desired state of each service, kept in `bob/services/<name>`. Only the robot writes it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from pydantic import BaseModel, ConfigDict

from bob.clients.consul import Consul, KvEntry
from bob.keys import SERVICES
from bob.releases import UNRECORDED
from bob.state.cluster_records import ClusterRecords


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
