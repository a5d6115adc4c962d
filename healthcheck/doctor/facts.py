"""What a doctor sees from outside of the cluster."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from bob.clients.consul import Check, KvEntry
from bob.state.status.view import ClusterStatus
from healthcheck.findings import Finding
from healthcheck.records import Record


@dataclass(frozen=True)
class Told:
    """What Consul's KV and catalog tell of the checks.

    `outdated`: nodes whose certificates ended while they were away. `late`: services without a new
    backup, and of which day the last one is ("" without one). `cloud`: what the robot's audit of
    the cloud has found. `reports`: the findings of alerting and metering. `crashes`: compute HA's
    records of crashed VMs.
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
    """`told` is None when Consul could not be asked, `why` says why.

    `status` is what the servers say one by one. `answering`: the nodes whose healthcheck answered
    us directly, None when we could not ask them.
    """

    cluster: str
    nodes: tuple[str, ...]
    told: Told | None
    why: str
    status: ClusterStatus
    answering: frozenset[str] | None
