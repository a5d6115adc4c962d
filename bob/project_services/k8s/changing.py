"""Writes the `Spec` of a cluster, which the robot's loop then follows."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from bob.clients.consul import Consul
from bob.keys import K8S_CLUSTERS
from bob.project_services.k8s import records, rules
from bob.project_services.k8s.records import Spec
from bob.state.cluster_records import ClusterRecords
from bob.waiting import Deadline, wait_for


def add(consul: Consul, store: ClusterRecords, spec: Spec) -> None:
    """Record a new cluster. Idempotent. Raises `UsageError`."""
    if all(each.id != spec.id for each in records.specs(consul, spec.project)):
        rules.check_beside(spec, records.specs(consul, spec.project))
        store.put(K8S_CLUSTERS + spec.id, spec.dump())


def change(store: ClusterRecords, cluster: str, changed: Callable[[Spec], Spec]) -> None:
    """Change a cluster, if it still exists."""
    store.change(
        K8S_CLUSTERS + cluster, lambda e: changed(Spec.parse(e.value)).dump() if e else None
    )


def remove_all(consul: Consul, store: ClusterRecords, project: str, deadline: Deadline) -> None:
    """Remove a project's clusters, and wait for that. Their volumes stay."""
    for each in records.specs(consul, project):
        change(store, each.id, lambda old: replace(old, removing=old.removing or records.KEEP))
    what = "the removal of its Kubernetes clusters"
    wait_for(lambda: not records.specs(consul, project), what=what, deadline=deadline, interval=2)
