"""Turns an `Observation` into a single list of findings with their nodes. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from bob.clients.http import OUTDATED, RENEW
from healthcheck.doctor.causes import (
    CERTIFICATES,
    CLUSTER,
    CONSUL,
    FIRST_HAND,
    SERVICE,
    Line,
    Needs,
    causes,
)
from healthcheck.doctor.facts import Observation, Told
from healthcheck.doctor.lost import lost
from healthcheck.findings import Finding, Level, worst
from healthcheck.records import CLUSTERCHECK, NODECHECK, Record, silent

SCHEMA = "bob/doctor/1"
START = "systemctl status healthcheck"


@dataclass(frozen=True)
class Diagnosis:
    """All findings about a cluster and its nodes.

    `causes` maps each consequence to its root cause, both as indexes into `lines`.
    """

    cluster: str
    lines: tuple[Line, ...]
    causes: Mapping[int, int]

    @property
    def healthy(self) -> bool:
        """Whether no finding needs attention."""
        return not self.bad

    @property
    def bad(self) -> tuple[Line, ...]:
        """The findings that need attention, excluding their consequences."""
        return tuple(
            line
            for number, line in enumerate(self.lines)
            if line.finding.bad and number not in self.causes
        )

    def following(self, cause: int) -> tuple[Line, ...]:
        """Return the consequences of the line at index `cause`."""
        return tuple(self.lines[number] for number, by in self.causes.items() if by == cause)

    @property
    def level(self) -> Level:
        """The highest severity of any finding."""
        return worst(line.finding for line in self.lines)

    def as_json(self) -> dict[str, Any]:
        """Return the diagnosis as a JSON-serialisable dict."""
        return {
            "schema": SCHEMA,
            "cluster": self.cluster,
            "healthy": self.healthy,
            "level": self.level.word,
            "findings": [
                {
                    "place": line.place,
                    **line.finding.as_json(),
                    "follows_from": self.causes.get(number),
                }
                for number, line in enumerate(self.lines)
            ],
        }


def decide(
    seen: Observation, needs: Needs | None = None, advice: Iterable[Finding] = ()
) -> Diagnosis:
    """Build the diagnosis, most severe finding first.

    Within a level, cluster findings come first, then outages from `lost`, then node findings.
    `needs` holds each service's transitive dependencies.
    """
    lines = [Line(CLUSTER, finding) for finding in (*_cluster(seen), *advice)]
    lines += lost(seen)
    for node in seen.nodes:
        lines += [Line(node, finding) for finding in _node(seen, node)]
    lines.sort(key=lambda line: -line.finding.level)
    zones = {node.name: node.zone for node in seen.status.nodes}
    return Diagnosis(seen.cluster, tuple(lines), causes(lines, zones, needs or {}))


def _cluster(seen: Observation) -> Iterator[Finding]:
    told = seen.told
    if told is None:
        back = "Bring the servers back first; if they are lost for good: bob recover-quorum"
        yield Finding(
            Level.CRITICAL,
            CONSUL,
            f"cannot be queried: {seen.why}",
            "The other findings were observed from this workstation, without the nodes' own "
            "reports. " + (RENEW if OUTDATED in seen.why else back),
            tuple(_silent_servers(seen)) or (CONSUL,),
        )
        if OUTDATED in seen.why:
            yield Finding(
                Level.CRITICAL,
                CERTIFICATES,
                "of the servers have expired, or a clock is wrong",
                RENEW,
            )
        yield from _status(seen)
        return
    for service, last in told.late.items():
        what = f"the last good one is from {last}" if last else "there is none"
        yield Finding(
            Level.WARNING,
            f"backup of {service}",
            what,
            "bob op ls shows why the robot makes none; bob db backup makes one now.",
        )
    yield from (*told.cloud, *told.reports)
    heard = _heard(told, CLUSTERCHECK)
    if told.cluster is None or not heard:
        yield Finding(
            Level.WARNING,
            CLUSTERCHECK,
            "no server monitors the cluster",
            f"On the servers: {START}. Until then, these findings come from the servers one by "
            "one.",
        )
        yield from _status(seen)
        return
    if not told.cluster.speaks:
        yield Finding(Level.NOTE, CLUSTERCHECK, "has just started; its findings may still clear")
    # Skip nodecheck summaries, since each node's own findings are listed separately. Also skip
    # services that have become healthy since the record was written, as after a deploy.
    well = {f"{SERVICE}{one.name}" for one in seen.status.services if one.healthy >= one.desired}
    for finding in told.cluster.findings:
        old = finding.subject in well and finding.what.endswith(" healthy")
        if not finding.bad or not (old or finding.subject == NODECHECK):
            yield finding


def _silent_servers(seen: Observation) -> Iterator[str]:
    """Yield the unresponsive servers, but only if the rest are not a majority."""
    servers = [node.name for node in seen.status.nodes if node.server]
    silent = [name for name in servers if seen.answering is not None and name not in seen.answering]
    if 2 * (len(servers) - len(silent)) <= len(servers):
        yield from silent


def _status(seen: Observation) -> Iterator[Finding]:
    """Yield a finding for each problem in the cluster status.

    A reason that concerns one node starts with that node's name. Compute HA reports out-of-service
    hosts in its own check.
    """
    for reason in (*seen.status.reasons, *seen.status.failures):
        who = reason.partition(": ")[0]
        about = (who,) if who in seen.nodes else (CONSUL,) if seen.told is None else ()
        yield Finding(Level.WARNING, "status", reason, "bob status", about)


def _node(seen: Observation, node: str) -> Iterator[Finding]:
    told = seen.told
    answers = seen.answering is None or node in seen.answering
    if told is None:
        if answers and seen.answering is not None:
            yield Finding(
                Level.NOTE,
                NODECHECK,
                "the host is up, but its findings are unavailable",
                "On it: systemctl status healthcheck shows a summary.",
            )
        return
    record = told.nodes.get(node)
    if not _heard(told, NODECHECK, node):
        yield Finding(
            Level.WARNING,
            NODECHECK,
            "sends no health report",
            f"Is it powered on (BMC)? If so, run there: {START}",
        )
        yield from _last_words(record)
        return
    if record is None:
        return  # the daemon has just started
    if not record.speaks:
        yield Finding(Level.NOTE, NODECHECK, "has just started; its findings may still clear")
    yield from record.findings


def _last_words(record: Record | None) -> Iterator[Finding]:
    """Yield a silent node's last findings that may explain the silence, like a full disk.

    Its other findings are stale.
    """
    for finding in record.findings if record else ():
        if finding.level is Level.CRITICAL and finding.subject.startswith(FIRST_HAND):
            yield replace(finding, what=f"{finding.what}, as last reported by the node")


def _heard(told: Told, service: str, node: str = "") -> bool:
    """Return whether the service has a check, on `node` if given, that is still being updated."""
    return any(
        check.service_name == service
        and (not node or check.node == node)
        and not silent(check.output)
        and not _dead(told.checks, check.node)
        for check in told.checks
    )


def _dead(checks: Sequence[Any], node: str) -> bool:
    return any(c.node == node and c.id == "serfHealth" and not c.passing for c in checks)
