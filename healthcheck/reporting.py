"""One check and one record, told to Consul as soon as it lets us; made up for when it does not.

After a boot everything is in motion for a while: a check is silent then.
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

BETWEEN_SECONDS = 5.0  # at least, between two writes of the record, however much changes
AGAIN_SECONDS = 600.0  # without a change: a restored Consul has the record of another time
FIRST = Said("passing", "running the first checks")
SILENT_SECONDS = 600.0  # of the host's uptime
SETTLING = (
    "The host has just started; findings count once everything is healthy, or 10 minutes after "
    "boot."
)


class Report:
    """What is said of one thing. `tell` is called by one thread, `publish` by another one."""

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
        """As told last."""
        return self._record.findings

    def tell(self, findings: Sequence[Finding], uptime: float, complete: bool) -> None:
        """These are the findings now; `uptime` of the host in seconds."""
        self._grace = grace(self._grace, uptime, complete, findings)
        told = self._grace, complete, tuple(findings)
        if told != self._told:  # it is a long text, and mostly the same for hours
            self.said = said(*told)
            self._record = Record(self._node, self._grace.speaks, told[2])
            self._told = told

    def publish(self) -> None:
        """Tell Consul what is new."""
        self.reporter.step()
        self._write()

    def close(self) -> None:
        """The last word is that we stopped."""
        self.reporter.close()

    def withdraw(self) -> None:
        """Another node says this from now on: take our service away. Raises `BobError`."""
        self._consul.agent.deregister_service(self._service)
        self._written = None

    def _write(self) -> None:
        record, now = self._record, self._now()
        if not record.findings:  # nothing was looked at yet: that is no clean bill of health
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
    """Whether a check speaks. Once it does, it goes on."""

    speaks: bool = False


def grace(before: Grace, uptime: float, complete: bool, findings: Sequence[Finding]) -> Grace:
    """It speaks after ten minutes of uptime, or after a first full pass.

    A pass is full when everything was looked at (`complete`) and nothing needs attention.
    """
    passed = complete and not any(finding.bad for finding in findings)
    return Grace(before.speaks or passed or uptime >= SILENT_SECONDS)


def said(now: Grace, complete: bool, findings: Sequence[Finding]) -> Said:
    """What the check says: passing while it is silent, then the worst that was found."""
    if not complete and not findings:
        return Said("passing", "running the first checks")
    if not now.speaks:
        head = f"silent: {SETTLING}\n"
        return Said("passing", head + table(findings, LIMIT - len(head)))
    head = f"{summary(findings)}\n"
    return Said(STATUS[worst(findings)], head + table(findings, LIMIT - len(head)))
