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

    - `count`: the number of instances, each on a different node
    - `image`: "name:tag" on the hosts, or None
    - `definition`: a digest of the deployed job definition, so that a Bob with a different
      catalogue replaces nothing automatically
    - `scaled`: an operator set the count, so it does not follow the cluster size
    - `generation`: the configuration that the instances run with
    - `restarts`: incremented to replace every instance
    - `nodes`: the only nodes that may run an instance; empty for any
    - `near`, `far`: preferred and avoided nodes
    - `routes`: routing tags that load balancers use even while no instance runs
    - `tls`: the deployed definition has certificates
    - `release`: the OpenStack release of a pulled image
    - `defaults`: parameter defaults sized for the hosts
    - `bounds`: the range within which the robot autoscales `count`
    - `excluded`: saturated nodes, while the robot adds an instance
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
    bounds: tuple[int, int] | None = None
    excluded: tuple[str, ...] = ()

    @property
    def openstack(self) -> str:
        """The release that its job is rendered for."""
        return self.release or UNRECORDED


class RecordedSpec(ServiceSpec):
    """A stored spec, with its history.

    - `job_version`: the last Nomad job version known to match the spec
    - `operation`: the id of the operation that recorded it
    - `before`, `before_version`: the spec and job version before that operation, if any
    - `keys_due`: when the next step of the signing key rotation is due (Unix time)
    - `certificates_for`: see the duty `service-certificates`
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
        """Return the record after `operation` sets `wanted`. A repeat preserves the history."""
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
    """Parse a desired state from its JSON document."""
    return RecordedSpec.model_validate(document)


def read_spec(consul: Consul, name: str) -> RecordedSpec | None:
    """Read a service's desired state, or None if it is not deployed."""
    entry = consul.kv.get(SERVICES + name)
    return parse_spec(entry.json()) if entry else None


def read_specs(consul: Consul) -> dict[str, RecordedSpec]:
    """Read the desired state of all services."""
    return {
        entry.key.removeprefix(SERVICES): parse_spec(entry.json())
        for entry in consul.kv.list(SERVICES)
    }


def recorded_by(consul: Consul, operation: str) -> dict[str, RecordedSpec]:
    """Return the desired states that `operation` recorded, by service."""
    return {name: spec for name, spec in read_specs(consul).items() if spec.operation == operation}


def write_spec(records: ClusterRecords, name: str, spec: RecordedSpec | None) -> None:
    """Store a service's desired state, or delete it if `spec` is None."""
    records.put(SERVICES + name, spec.model_dump_json(indent=2) if spec else None)


def change_spec(
    records: ClusterRecords, name: str, change: Callable[[RecordedSpec], RecordedSpec]
) -> None:
    """Apply `change` atomically to a service's desired state, unless it has been deleted."""

    def changed(entry: KvEntry | None) -> str | None:
        return change(parse_spec(entry.json())).model_dump_json(indent=2) if entry else None

    records.change(SERVICES + name, changed)


def remember_version(records: ClusterRecords, name: str, version: int | None) -> None:
    """Record Nomad's version of the job, so that external changes can be detected."""
    change_spec(records, name, lambda spec: spec.model_copy(update={"job_version": version}))
