"""What `bob doctor` observes from outside the cluster."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from bob.clients.consul import Check, KvEntry
from bob.state.status.view import ClusterStatus
from healthcheck.findings import Finding
from healthcheck.records import Record


@dataclass(frozen=True)
class Told:
    """The health data in Consul's KV store and catalog.

    - `outdated`: nodes whose certificates expired while they were down.
    - `late`: services with an overdue backup, and the date of the last one ("" if none).
    - `cloud`: the findings of the robot's cloud audit.
    - `reports`: the findings of alerting and metering.
    - `crashes`: compute HA's records of crashed VMs.
    """

    nodes: Mapping[str, Record]
    cluster: Record | None
    checks: tuple[Check, ...]
    outdated: frozenset[str] = frozenset()
    late: Mapping[str, str] = field(default_factory=dict)
    cloud: tuple[Finding, ...] = ()
    reports: tuple[Finding, ...] = ()
    crashes: tuple[KvEntry, ...] = ()


@dataclass(frozen=True)
class Observation:
    """The input to a diagnosis.

    `told` is None if Consul could not be queried, with the reason in `why`. `status` comes from
    querying each server individually. `answering` holds the nodes whose healthcheck responded to a
    direct probe, or None if probing was impossible.
    """

    cluster: str
    nodes: tuple[str, ...]
    told: Told | None
    why: str
    status: ClusterStatus
    answering: frozenset[str] | None
