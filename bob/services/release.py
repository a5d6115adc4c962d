"""The OpenStack release of a cluster, recorded before its database or message broker starts."""

from __future__ import annotations

import time

from pydantic import BaseModel, ConfigDict

from bob import releases
from bob.clients.consul import Consul
from bob.errors import UsageError
from bob.keys import GALERA, RELEASE_KEY
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.services.specs import read_spec
from bob.waiting import Deadline

# Every cloud has them, and their data outlives `bob undeploy`.
STATEFUL = ("mariadb", "rabbitmq")


class ReleaseRecord(BaseModel):
    """A cluster's release. `built` is when image packages were fetched (Unix time), if known."""

    model_config = ConfigDict(frozen=True, extra="ignore")

    name: str
    built: float | None = None


def recorded(consul: Consul) -> ReleaseRecord | None:
    """Return the cluster's release, or None if it has no cloud yet."""
    if entry := consul.kv.get(RELEASE_KEY):
        return ReleaseRecord.model_validate_json(entry.value)
    for name in STATEFUL:
        if spec := read_spec(consul, name):
            return ReleaseRecord(name=spec.openstack)
    return ReleaseRecord(name=releases.UNRECORDED) if consul.kv.keys(GALERA) else None


def release_of(consul: Consul, asked: str | None = None) -> str:
    """Return the release to deploy. Raises `UsageError` if `asked` differs from the cluster's."""
    known = recorded(consul)
    wanted = releases.named(asked) if asked else None
    if known is None:
        return (wanted or releases.latest()).name
    if wanted and wanted.name != known.name:
        raise UsageError(
            f"this cloud runs {releases.named(known.name).title}, not {wanted.title}",
            cure="Leave out --release. To move to a later release: bob upgrade cloud",
        )
    return known.name


def requested(context: OperationContext) -> str:
    """Return the release whose images an operation uses."""
    return str(context.operation.params.get("release") or release_of(context.consul))


class RecordRelease(Step[OperationContext]):
    """Records the release. An abort keeps the record, since a database may exist by then."""

    name = "release"
    title = "Record the OpenStack release"

    def probe(self, context: OperationContext) -> Probe:
        return DONE if context.consul.kv.get(RELEASE_KEY) else needed("none is recorded")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        built = context.operation.params.get("built") or time.time()
        record = recorded(context.consul) or ReleaseRecord(name=requested(context), built=built)
        context.records.put(RELEASE_KEY, record.model_dump_json())
