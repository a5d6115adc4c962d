"""The leader's loop that reports the tiers' faults and capacity."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime

from bob.clients.consul import Consul
from bob.clients.openstack import VOLUME, Client, Json
from bob.errors import BobError
from bob.keys import NODES, SERVICES, TIER_SPACE_KEY
from bob.operations.reports import report
from bob.project_services.netns.sense import Lasting
from bob.state.cluster_records import ClusterRecords
from bob.storage import tiers
from bob.storage.tiers import Tiers
from bob.tiers import exports
from healthcheck.findings import Finding, Level

CINDER_SECONDS, SILENT_SECONDS, EXPORT_SECONDS = 60.0, 170.0, 12.0
Space = tuple[int, int]
"""The total and the free GiB; 0 if a driver does not tell."""


def capacities(answer: Json, since: float) -> dict[str, Space]:
    """Return the space of each back end that has reported to Cinder's scheduler since then."""
    found: dict[str, Space] = {}
    for each in answer["pools"]:
        pool, said = tiers.pool_of({"os-vol-host-attr:host": each["name"]}), each["capabilities"]
        at = datetime.fromisoformat(said["timestamp"]).replace(tzinfo=UTC).timestamp()
        if at >= since and said.get("backend_state") != "down":
            numbers = [said.get(f"{key}_capacity_gb") for key in ("total", "free")]
            is_known = all(isinstance(each, int | float) for each in numbers)
            total, free = map(round, numbers) if is_known else (0, 0)
            before = found.get(pool, (0, 0))
            found[pool] = before[0] + total, before[1] + free
    return found


def findings(known: Tiers, space: Mapping[str, Space]) -> Iterator[tuple[str, Finding]]:
    """Yield the tiers whose back end is down, and the arrays that fill up. Pure."""
    for name, each in known.tiers.items():
        subject, (total, free) = f"tier {name}", space.get(known.pool(name), (0, 0))
        if known.pool(name) not in space:
            what = "its Cinder back end is down: volumes cannot be created, attached or evacuated"
            yield name, Finding(Level.CRITICAL, subject, what, "See: bob service logs cinder")
        elif each.kind == tiers.ARRAY and 100 * (total - free) > exports.NEARLY_FULL * total:
            what = f"is over {exports.NEARLY_FULL}% full"
            yield name, Finding(Level.WARNING, subject, what, "Free space on the array.")


def slow_moves(volumes: Iterable[Json], now: float) -> Iterator[Finding]:
    """Yield the volumes whose move takes an hour more than it would at 10 MiB/s. Pure."""
    for each in volumes:
        began = datetime.fromisoformat(each["updated_at"]).replace(tzinfo=UTC).timestamp()
        if now - began > 3600 + 100 * each["size"]:
            what, cure = "its move to another tier is stuck", "See docs/tiers.md#move-a-disk"
            yield Finding(Level.WARNING, f"volume {each['id']}", what, cure)


class Watcher:
    """Reports at most one finding for each tier."""

    def __init__(self, consul: Consul, store: ClusterRecords, api: Callable[[], Client]) -> None:
        self._consul, self._store, self._api = consul, store, api
        self._backends: dict[str, Finding] = {}
        self._silent, self._failing = Lasting[str](SILENT_SECONDS), Lasting[str](EXPORT_SECONDS)
        self._due = 0.0

    def step(self) -> None:
        """Check once. Raises `BobError`."""
        known, now = tiers.read(self._consul), time.monotonic()
        found = dict(self._exports(known))
        silent = self._silent((self._backends.keys() & known.tiers.keys()) - found.keys(), now)
        shown = {e: self._backends[e] for e in silent} | {
            e: found[e] for e in self._failing(found, now)
        }
        report(self._consul, "tiers", *(shown[name] for name in sorted(shown)))
        if now >= self._due and self._consul.kv.get(f"{SERVICES}cinder"):
            self._due, self._backends = now + CINDER_SECONDS, {}
            with suppress(BobError):  # Cinder's own checks report its API
                path, query = "/scheduler-stats/get_pools", {"detail": "true"}
                answer = self._api().ask(VOLUME, "GET", path, query=query)
                space = capacities(answer, time.time() - SILENT_SECONDS)
                self._backends = dict(findings(known, space))
                self._store.put(TIER_SPACE_KEY, json.dumps(space, sort_keys=True))
                moving = self._api().listed(
                    VOLUME, "/volumes/detail", "volumes", all_tenants=1, status="retyping"
                )
                report(self._consul, "tier-moves", *slow_moves(moving, time.time()))

    def _exports(self, known: Tiers) -> Iterator[tuple[str, Finding]]:
        if names := [name for name, each in known.of(tiers.NFS).items() if not each.checking]:
            nodes = {each.removeprefix(NODES) for each in self._consul.kv.keys(NODES)}
            live = nodes.difference(self._consul.catalog.failed_nodes().value)
            for name in names:
                if found := exports.finding(name, exports.read(self._consul, name), live):
                    yield name, found
