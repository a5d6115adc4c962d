"""The leader's loop that acts on metrics: it autoscales APIs, and balances VMs by load."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress

from bob.clients.consul import Consul
from bob.errors import ScopeHeld
from bob.keys import PAUSE_KEY
from bob.monitoring.database import Database
from bob.operations.kind import submit
from bob.operations.record import ROBOT, ConsulStore, Request
from bob.operations.reports import report
from bob.placement import autoscaling
from bob.placement.autoscaling import Facts, Sample
from bob.services.operations.scale import QUEUE_TAG
from bob.services.places import may_hold
from bob.services.specs import parse_spec
from bob.state.pause import parse_pause
from bob.state.view import ClusterView
from bob.updates import by_load, health, requests, sensing, settings
from healthcheck.findings import Finding, Level

REPORT = "autoscaling"
BLIND = Finding(
    Level.WARNING,
    REPORT,
    "without metrics, the robot neither scales APIs nor balances by load",
    "Run: bob deploy monitoring",
)


def samples(database: Database, now: float) -> Mapping[str, list[Sample]]:
    """Read each service's recent requests. Each sample sums up the load balancers."""
    rows = database.rows(
        "SELECT sum(queued) AS queued, sum(sessions) AS sessions FROM haproxy "
        f"WHERE time > now() - {autoscaling.CALM_SECONDS}s "
        f"GROUP BY service, time({autoscaling.SAMPLE_SECONDS}s) fill(none)"
    )
    found = defaultdict(list)
    for row in rows:
        found[row["service"]].append(
            Sample(now - row["time"] / 1e9, row["queued"], row["sessions"])
        )
    return found


class Watcher:
    """Submits the operations. A new leader first observes for a full hold time."""

    def __init__(self, consul: Consul, view: Callable[[], ClusterView]) -> None:
        self._consul, self._view = consul, view
        self._changes: dict[str, tuple[str, float]] = {}
        self._balanced = time.monotonic()

    def step(self, database: Database | None) -> None:
        """Act on the metrics, unless the robot is paused or a failover runs. Raises `BobError`."""
        if database is None:
            report(self._consul, REPORT, BLIND)
            return
        view = self._view()
        entry = self._consul.kv.get(PAUSE_KEY)
        paused = entry and parse_pause(entry.value).in_force(view.now)
        if view.nomad_known and not (view.starts_deferred or paused):
            report(self._consul, REPORT, *self._scale(view, database))
            self._balance(view, database)

    def _scale(self, view: ClusterView, database: Database) -> Iterator[Finding]:
        specs = {name: parse_spec(each) for name, each in view.services.items()}
        if not (ranges := {name: each.bounds for name, each in specs.items() if each.bounds}):
            return
        query = "SELECT mean(cpu_percent) AS cpu FROM host WHERE time > now() - 2m GROUP BY host"
        cpu = {row["host"]: row["cpu"] for row in database.rows(query)}
        seen, now = samples(database, time.time()), time.monotonic()
        for name, bounds in ranges.items():
            spec, held = specs[name], bool({f"service/{name}", "cluster"} & view.held.keys())
            if held or self._changes.get(name, (None,))[0] != spec.operation:
                self._changes[name] = spec.operation, now
                continue
            passing = [each for each in self._consul.catalog.service(name) if each.passing]
            tags = (tag.partition(QUEUE_TAG)[2] for each in passing for tag in each.tags)
            facts = Facts(
                spec.count,
                bounds,
                now - self._changes[name][1],
                seen.get(name, ()),
                min(map(int, filter(str.isdecimal, tags)), default=0),
                {each.node for each in passing},
                {
                    host: None if host in view.saturated else cpu.get(host)
                    for host in may_hold(view)
                },
            )
            decision = autoscaling.decide(facts)
            if decision.obstacle:
                cure = (
                    f"Add a host, widen its range (bob scale), or: bob config set {name} workers=N"
                )
                yield Finding(Level.WARNING, name, f"requests queue, and {decision.obstacle}", cure)
            elif decision.count != spec.count:
                params = {"count": decision.count, "excluded": list(decision.excluded)}
                self._submit(Request("autoscale", name, params), view)

    def _balance(self, view: ClusterView, database: Database) -> None:
        known = settings.Settings.model_validate(view.routines.get(settings.NAME, {}))
        if known.by_load and time.monotonic() - self._balanced >= by_load.HOLD_SECONDS:
            self._balanced = time.monotonic()
            if not any(health.of_cluster(view)) and by_load.is_uneven(
                sensing.usage(database, "host")
            ):
                self._submit(requests.balance(view.cluster.name, by_load=True), view)

    def _submit(self, request: Request, view: ClusterView) -> None:
        with suppress(ScopeHeld):  # the next step decides again
            submit(ConsulStore(self._consul), request, view, ROBOT)
