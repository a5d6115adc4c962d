"""The metrics that the leader collects once for the whole cluster."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from http.client import HTTPConnection, HTTPException

from bob import logs
from bob.clients.consul import Consul, MemberStatus
from bob.clients.nomad import Nomad
from bob.errors import BobError
from bob.monitoring.relays import TIMEOUT, Relays
from bob.monitoring.settings import Settings
from bob.state.status.snapshot import lost_nodes
from bob.storage.report import Report, latest
from healthcheck.metrics.rates import Rates
from sidecars.runtime.influx import Metric

SECONDS = 60.0
SIDECARS = {"mariadb": "galera", "rabbitmq": "rabbitmq"}
CEPH_HEALTH = {"HEALTH_OK": 0, "HEALTH_WARN": 1}


def of_ceph(report: Report) -> Iterator[Metric]:
    """Yield a Ceph report's metrics. `health` is 0 for OK, 1 for a warning and 2 for an error."""
    health = {"health": CEPH_HEALTH.get(report.health, 2)}
    if report.silent:
        yield Metric("ceph", health)
        return
    fields = {
        "size_bytes": report.size,
        "used_bytes": report.used,
        "available_bytes": report.free,
        "osds": len(report.disks),
        "osds_up": sum(disk.up for disk in report.disks),
        "inactive_pgs": report.stopped,
        "degraded_objects": report.missing_copies,
        "recovery_bytes_per_s": report.speed,
    }
    yield Metric("ceph", {**health, **fields, **report.io})
    for pool, stored in report.pools.items():
        yield Metric("ceph_pool", {"stored_bytes": stored}, {"pool": pool})
    for disk in report.disks:
        usage = {"up": disk.up, "size_bytes": disk.size, "used_bytes": disk.used}
        yield Metric("ceph_osd", usage, {"host": disk.node, "osd": str(disk.id)})


class ClusterMetrics:
    """Collects metrics from Consul, Nomad, Ceph, sidecars and relays. Not thread-safe."""

    def __init__(self, consul: Consul, nomad: Callable[[], Nomad]) -> None:
        self._consul = consul
        self._nomad = nomad
        self._relays = Relays(consul)
        self._rates = Rates()

    def collect(self, settings: Settings) -> list[str]:
        """Return points in line protocol, skipping failed sources; `bob doctor` reports those."""
        metrics: list[Metric] = []
        for source in (self._of_consul(), self._of_nomad(), self._of_relays(settings)):
            try:
                metrics.extend(source)
            except BobError as error:
                logs.get().debug("metrics not collected", error=str(error))
        now = time.time()
        return [each.line(now) for each in self._rates.convert(metrics, time.monotonic())]

    def _of_consul(self) -> Iterator[Metric]:
        members, checks = self._consul.agent.members(), self._consul.catalog.checks(stale=True)
        yield Metric(
            "consul",
            {
                "members": len(members),
                "members_alive": sum(each.status is MemberStatus.ALIVE for each in members),
                "checks": len(checks),
                "checks_passing": sum(check.passing for check in checks),
                "failure_tolerance": self._consul.operator.autopilot().failure_tolerance,
            },
        )
        if (report := latest(self._consul)[1]) and time.time() - report.at < 2 * SECONDS:
            yield from of_ceph(report)
        lost = lost_nodes(checks)
        for check in checks:
            if check.service_name not in SIDECARS or check.node in lost:
                continue
            # Only the output of a sidecar's check names its dynamic port.
            if found := re.match(r"HTTP GET http://([0-9.]+:[0-9]+)/: ", check.output):
                yield Metric(SIDECARS[check.service_name], _scrape(found[1]), {"host": check.node})

    def _of_nomad(self) -> Iterator[Metric]:
        nomad = self._nomad()
        nodes = nomad.state.nodes(stale=True)
        yield Metric(
            "nomad",
            {
                "nodes": len(nodes),
                "nodes_ready": sum(node.ready for node in nodes),
                "failure_tolerance": nomad.operator.autopilot().failure_tolerance,
            },
        )
        for job in nomad.state.job_states(stale=True):
            if job.type == "service" and not job.stopped:
                running = sum(each.running for each in job.allocations)
                fields = {"desired": job.desired, "running": running}
                yield Metric("nomad_job", fields, {"service": job.name})

    def _of_relays(self, settings: Settings) -> Iterator[Metric]:
        for node, backlog in self._relays.backlogs(settings).items():
            lag = max((each.lag for each in backlog.stores.values()), default=0.0)
            fields = {
                "buffer_bytes": backlog.bytes,
                "lag_seconds": lag,
                "rejected": backlog.rejected,
            }
            yield Metric("relay", fields, {"host": node})


def _scrape(address: str) -> dict[str, float]:
    """Fetch a sidecar's metrics. Empty if the sidecar is down or from an older release."""
    try:
        with closing(HTTPConnection(address, timeout=TIMEOUT)) as connection:
            connection.request("GET", "/metrics")
            return {name: float(n) for name, n in json.load(connection.getresponse()).items()}
    except (OSError, HTTPException, ValueError):
        return {}
