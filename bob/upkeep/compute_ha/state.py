"""Reads the state of compute HA from Consul's KV store."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any, TypeVar

from bob.clients.consul.kv import leader_of
from bob.daemon.codec import Shelf
from bob.errors import Permanent, UsageError
from bob.keys import (
    CLUSTER_KEY,
    HA_ASKED,
    HA_EVACUATIONS,
    HA_HISTORY,
    HA_HOSTS,
    HA_KEYS,
    HA_LEADER_KEY,
    HA_PAUSE_KEY,
    HA_REPORT_KEY,
    NODES,
)
from computeha.evacuation.facts import Progress
from computeha.leader.situation import Asked
from computeha.leader.store import reason, site
from computeha.model import Record, unknown_record
from inventory import NetworkName

if TYPE_CHECKING:
    from bob.clients.consul import Consul, KvEntry
    from inventory.model import ComputeHa

T = TypeVar("T")


@dataclass(frozen=True)
class HaState:
    """A snapshot of a cluster's compute HA state.

    `section` is the inventory's `compute_ha`, and `networks` is in decision matrix order. `leader`
    is "" without a leader, and `paused` is "" unless paused. `said` is the leader's report on each
    host (`computeha.report`), and `missing` lists the cluster-wide problems it reports.
    """

    cluster: str
    section: Mapping[str, Any]
    networks: tuple[str, ...]
    hosts: tuple[str, ...]
    away: frozenset[str]
    leader: str = ""
    paused: str = ""
    missing: tuple[str, ...] = ()
    said: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    records: Mapping[str, Record] = field(default_factory=dict)
    progress: Mapping[str, Progress] = field(default_factory=dict)
    asked: Mapping[str, Asked] = field(default_factory=dict)
    history: tuple[Record, ...] = ()
    """Stage changes, oldest first."""

    @cached_property
    def settings(self) -> ComputeHa:
        """The parsed `section`. Lazy, because the import is slower than reading the state."""
        from inventory.model import ComputeHa

        return ComputeHa.model_validate(self.section)

    def record(self, host: str) -> Record:
        """Return the latest decision about a host."""
        return self.records.get(host) or Record(host)

    def known(self, host: str) -> str:
        """Return `host`, or raise `UsageError` if it is not a compute host."""
        if host in self.hosts:
            return host
        names = ", ".join(self.hosts) or "none; give some nodes the compute role"
        what = f"{host} is not a compute host of {self.cluster}"
        raise UsageError(what, cure=f"Available: {names}.")


def look(consul: Consul) -> HaState:
    """Read the state in three requests. Raises `UsageError` if compute HA is disabled."""
    description = consul.kv.get(CLUSTER_KEY)
    if description is None:
        raise Permanent(f"Consul has no {CLUSTER_KEY}", cure="Write it again with: bob init")
    inventory = description.json()["inventory"]
    name = inventory["name"]
    if not inventory.get("compute_ha"):
        raise UsageError(
            f"compute HA is not enabled on cluster {name}: its VMs are not evacuated",
            cure="Add `compute_ha: {}` to cluster.yaml, then: bob apply",
        )
    specs = {entry.key.removeprefix(NODES): entry.json() for entry in consul.kv.list(NODES)}
    there = site(inventory, specs, paused=False)
    entries = {entry.key: entry for entry in consul.kv.list(HA_KEYS)}
    report = _report(entries.get(HA_REPORT_KEY))
    pause = entries.get(HA_PAUSE_KEY)
    return HaState(
        cluster=name,
        section=inventory["compute_ha"],
        networks=tuple(one.value for one in NetworkName if one in inventory["networks"]),
        hosts=there.hosts,
        away=there.away,
        leader=leader_of(entries.get(HA_LEADER_KEY)),
        paused=reason(pause.value) if pause else "",
        missing=tuple(report.get("missing", ())),
        said=report.get("hosts", {}),
        records=records(entries.values()),
        progress=below(Progress, HA_EVACUATIONS, entries.values()),
        asked=below(Asked, HA_ASKED, entries.values()),
        history=tuple(below(Record, HA_HISTORY, entries.values()).values()),
    )


def below(kind: type[T], prefix: str, entries: Iterable[KvEntry]) -> dict[str, T]:
    """Decode the entries under a prefix, keyed by suffix, skipping unreadable ones."""
    return Shelf(kind, prefix).read(_those(prefix, entries))


def records(entries: Iterable[KvEntry]) -> dict[str, Record]:
    """Decode the hosts' records. An unreadable one counts as fenced, as it does for the leader."""
    return Shelf(Record, HA_HOSTS, unknown_record).read(_those(HA_HOSTS, entries))


def _those(prefix: str, entries: Iterable[KvEntry]) -> list[KvEntry]:
    return [entry for entry in entries if entry.key.startswith(prefix)]


def _report(entry: KvEntry | None) -> dict[str, Any]:
    """Decode the leader's report, which is empty until one is published."""
    found: dict[str, Any] = json.loads(entry.value) if entry else {}
    return found
