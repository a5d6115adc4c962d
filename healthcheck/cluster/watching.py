"""Elects one server, through a Consul lock, to monitor the whole cluster."""

from __future__ import annotations

import threading
from collections.abc import Sequence
from pathlib import Path

from bob import logs
from bob.clients.consul import Consul
from bob.daemon.parts import Beat
from bob.election import Elector, SessionFile, Timing
from bob.errors import BobError
from healthcheck import records
from healthcheck.cluster.decide import decide
from healthcheck.cluster.facts import ClusterFacts
from healthcheck.cluster.sense import ClusterSensor
from healthcheck.config import HealthConfig
from healthcheck.findings import Finding
from healthcheck.node import host
from healthcheck.records import CLUSTERCHECK
from healthcheck.reporting import Report

LOOK_SECONDS = 1.0
ELECTION_PATIENCE = 60.0  # a blocking read takes 27 s at most
PATIENCE = 60.0


class ClusterWatch:
    """Takes part in the election and, as leader, probes the cluster and reports findings."""

    def __init__(self, config: HealthConfig, address: str, run_dir: Path) -> None:
        timing = Timing()
        self._config = config
        self._consul = Consul(address, config.token)
        self._elector = Elector(
            Consul(address, config.token, timeout=timing.timeout),
            config.node,
            SessionFile(run_dir / "session"),
            timing,
            key=records.LEADER,
        )
        self._report = Report(self._consul, config.node, CLUSTERCHECK, records.CLUSTER)
        self._fault = logs.Fault("clustercheck of others")
        self._over = threading.Event()
        self._left_over = True  # a previous process may have left its service registered

    @property
    def findings(self) -> Sequence[Finding]:
        """The latest findings; empty unless this node leads."""
        return self._report.findings if self.leads() else ()

    def leads(self) -> bool:
        """Return whether this node currently monitors the cluster."""
        return self._elector.leads

    def elect(self, stop: threading.Event, beat: Beat) -> None:
        """Take part in the election until `stop` is set, then resign."""
        while not (stop.is_set() and self._over.is_set()):
            beat(ELECTION_PATIENCE)
            self._elector.step()
        self._elector.resign()

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Monitor the cluster while leading, until `stop` is set. Deregisters after each term."""
        try:
            while not stop.is_set():
                beat(PATIENCE)
                if self.leads():
                    self._term(stop, beat)
                if self._left_over:
                    self._withdraw()
                stop.wait(LOOK_SECONDS)
        finally:
            self._over.set()

    def _term(self, stop: threading.Event, beat: Beat) -> None:
        """Probe and report for one term of leadership."""
        sensor = ClusterSensor(self._config)
        self._report = Report(self._consul, self._config.node, CLUSTERCHECK, records.CLUSTER)
        self._left_over, alone = True, False
        known: ClusterFacts | None = None
        findings: Sequence[Finding] = ()
        while self.leads() and not stop.is_set():
            beat(PATIENCE)
            sensor.step()
            if (facts := sensor.facts()) != known:
                known, findings = facts, decide(facts)
            self._report.tell(findings, host.uptime(), sensor.complete())
            self._report.publish()
            alone = alone or self._clear_others()
            stop.wait(LOOK_SECONDS)
        self._withdraw()

    def _withdraw(self) -> None:
        try:
            self._report.withdraw()
            self._left_over = False
        except BobError as error:
            logs.get().debug("not withdrawn", error=str(error))

    def _clear_others(self) -> bool:
        """Deregister other nodes' clustercheck services, and return True on success.

        A host that died while leading leaves its service in the catalog.
        """
        try:
            for instance in self._consul.catalog.service(CLUSTERCHECK, stale=True):
                if instance.node != self._config.node:
                    self._consul.catalog.deregister_service(instance.node, CLUSTERCHECK)
        except BobError as error:
            self._fault.failed(error)
            return False
        self._fault.passed()
        return True
