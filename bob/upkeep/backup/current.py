"""Lists the records that a restore keeps current, because it does not roll back their subjects.

A reinstalled cluster lacks most of them, and takes those of the backup.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from bob.clients.consul import Consul, KvEntry
from bob.environments.record import Environment
from bob.keys import (
    AGENT_CAS,
    BACKUPS,
    CA_CERTIFICATES,
    CA_KEYS,
    CA_ROTATION_KEY,
    CEPH_KEYS,
    ENVIRONMENTS,
    K8S_CLUSTERS,
    K8S_STATES,
    NEXT_CAS,
    STORAGE,
    STORAGE_REPORT_KEY,
)
from bob.project_services.k8s.records import Spec, State
from bob.state.backups import Backups
from bob.storage import record as storage
from sidecars.netns.records import GROUPS, PLACEMENTS, Group, Placement

OF_PROJECTS = ENVIRONMENTS, K8S_STATES, GROUPS, PLACEMENTS, K8S_CLUSTERS
"""The prefixes of records whose old versions would make the robot delete VMs or replicas."""


def records(consul: Consul) -> list[KvEntry]:
    """List the records, in the order in which they are to be written."""
    return [*_environments(consul), *_kubernetes(consul), *_disks(consul), *_cas(consul)]


def _readable(entries: Iterable[KvEntry | None], parse: Callable[[bytes], object]) -> list[KvEntry]:
    """Leave out what is missing or damaged, so that the restore repairs it."""
    found = []
    for entry in filter(None, entries):
        try:
            parse(entry.value)
        except (ValueError, TypeError, KeyError, AttributeError):
            continue
        found.append(entry)
    return found


def _environments(consul: Consul) -> list[KvEntry]:
    return _readable(consul.kv.list(ENVIRONMENTS), Environment.model_validate_json)


def _kubernetes(consul: Consul) -> Iterator[KvEntry]:
    """Yield the clusters whose etcd has run. Any other state may have replaced a lost one."""
    kv = consul.kv
    for entry in _readable(kv.list(K8S_CLUSTERS), Spec.parse):
        spec = Spec.parse(entry.value)
        for state in _readable([kv.get(K8S_STATES + spec.id)], State.parse):
            if State.parse(state.value).founded:
                yield state
                yield from _readable([kv.get(GROUPS + spec.group)], Group.parse)
                yield from _readable([kv.get(PLACEMENTS + spec.group)], Placement.parse)
                yield entry  # last: the robot creates new keys for a cluster without a state


def _disks(consul: Consul) -> list[KvEntry]:
    """List the records of Ceph and of database backups."""
    found = [e for e in consul.kv.list(BACKUPS) if Backups.model_validate(e.json()).backups]
    if (known := storage.stored(consul)) and known.founded:
        own = [each for each in consul.kv.list(STORAGE) if each.key != STORAGE_REPORT_KEY]
        found += [*reversed(own), *consul.kv.list(CEPH_KEYS)]  # shards before their record
    return found


def _cas(consul: Consul) -> list[KvEntry]:
    """List the agents' CAs, and the services' once they have been rotated."""
    prefixes = [*AGENT_CAS.values()]
    if consul.kv.get(CA_ROTATION_KEY):
        prefixes += [CA_KEYS, CA_CERTIFICATES, NEXT_CAS, CA_ROTATION_KEY]
    return [entry for prefix in prefixes for entry in consul.kv.list(prefix)]
