"""Publishes findings to Consul as a check and a KV record, catching up after an outage.

The check keeps passing during a grace period after boot, while the host settles.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from bob import logs
from bob.clients.consul import Consul
from bob.daemon.check import CheckReporter, Said
from bob.errors import BobError
from healthcheck import records
from healthcheck.findings import STATUS, Finding, worst
from healthcheck.records import Record
from healthcheck.table import LIMIT, summary, table

BETWEEN_SECONDS = 5.0  # minimum interval between writes of the record
AGAIN_SECONDS = 600.0  # rewrite even if unchanged, as a restored Consul has an outdated record
FIRST = Said("passing", "running the first checks")
SILENT_SECONDS = 600.0  # the grace period ends at this uptime
SETTLING = (
    "The host has just started; findings count once everything is healthy, or 10 minutes after "
    "boot."
)


class Report:
    """One check and its record. `tell` and `publish` may each run in their own thread."""

    def __init__(
        self,
        consul: Consul,
        node: str,
        service: str,
        key: str,
        now: Callable[[], float] = time.monotonic,
    ) -> None:
        self._consul = consul
        self._node = node
        self._service = service
        self._key = key
        self._now = now
        self._grace = Grace()
        self._told: tuple[Grace, bool, tuple[Finding, ...]] | None = None
        self._record = Record(node, False, ())
        self._written: tuple[Record, float] | None = None
        self._fault = logs.Fault(f"record of {service}")
        self.said = FIRST
        self.reporter = CheckReporter(consul, service, lambda: self.said, now)

    @property
    def findings(self) -> Sequence[Finding]:
        """The findings last passed to `tell`."""
        return self._record.findings

    def tell(self, findings: Sequence[Finding], uptime: float, complete: bool) -> None:
        """Update the findings. `uptime` is the host's, in seconds."""
        self._grace = grace(self._grace, uptime, complete, findings)
        told = self._grace, complete, tuple(findings)
        if told != self._told:  # the text is long and rarely changes
            self.said = said(*told)
            self._record = Record(self._node, self._grace.speaks, told[2])
            self._told = told

    def publish(self) -> None:
        """Send any changes to Consul."""
        self.reporter.step()
        self._write()

    def close(self) -> None:
        """Report that the daemon has stopped."""
        self.reporter.close()

    def withdraw(self) -> None:
        """Deregister the service so that another node can take over. Raises `BobError`."""
        self._consul.agent.deregister_service(self._service)
        self._written = None

    def _write(self) -> None:
        record, now = self._record, self._now()
        if not record.findings:  # nothing checked yet; an empty record would look healthy
            return
        if self._written is not None:
            before, moment = self._written
            if now - moment < (AGAIN_SECONDS if record == before else BETWEEN_SECONDS):
                return
        try:
            self._consul.kv.put(self._key, records.dump(record))
        except BobError as error:
            self._fault.failed(error)
            return
        self._written = record, now
        self._fault.passed()


@dataclass(frozen=True, slots=True)
class Grace:
    """The grace period's state. `speaks` becomes true when it ends, and stays true."""

    speaks: bool = False


def grace(before: Grace, uptime: float, complete: bool, findings: Sequence[Finding]) -> Grace:
    """End the grace period after ten minutes of uptime, or at the first clean pass.

    A pass is clean if every probe has run (`complete`) and nothing needs attention.
    """
    passed = complete and not any(finding.bad for finding in findings)
    return Grace(before.speaks or passed or uptime >= SILENT_SECONDS)


def said(now: Grace, complete: bool, findings: Sequence[Finding]) -> Said:
    """Build the check's result: passing during the grace period, then the worst level found."""
    if not complete and not findings:
        return Said("passing", "running the first checks")
    if not now.speaks:
        head = f"silent: {SETTLING}\n"
        return Said("passing", head + table(findings, LIMIT - len(head)))
    head = f"{summary(findings)}\n"
    return Said(STATUS[worst(findings)], head + table(findings, LIMIT - len(head)))
