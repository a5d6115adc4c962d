"""The weekly inspection report. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from bob import units
from bob.alerts.facts import Facts
from bob.alerts.findings import sentence
from bob.alerts.lifecycle import message
from bob.alerts.model import INFO, RESOLVED, Message
from bob.durations import timestamp
from bob.storage.report import Report
from healthcheck.findings import Level

REPORT = "report"
WEEK = 7 * 86400
FIRST_MONDAY = 4 * 86400 + 6 * 3600  # at 06:00 UTC
LISTED = 15


def is_due(reported: float, now: float) -> bool:
    """Whether a Monday morning has passed since the last report."""
    return (now - FIRST_MONDAY) // WEEK > (reported - FIRST_MONDAY) // WEEK


def report(name: str, facts: Facts, history: Iterable[Message], ceph: Report | None) -> Message:
    """Build the report from the current state and the alerts of the last seven days."""
    found = facts.diagnosis
    vms = sum(lease.running for host, lease in facts.ha.leases.items() if host not in facts.down)
    up = len(facts.zones.keys() - facts.down)
    lines = [f"Hosts: {up} of {len(facts.zones)} up; {facts.spare}"]
    if facts.ha.leases:
        lines.append(f"VMs: {vms} running")
    if ceph and ceph.size:
        lines.append(
            f"Ceph: {ceph.used / ceph.size:.0%} used, {units.decimal(ceph.free)} available"
        )
    notes = [line for line in found.lines if line.finding.level is Level.NOTE]
    for line in (*found.bad, *notes)[:LISTED]:
        lines += [f"{line.finding.level.word}: {sentence(line)}", f"  {line.finding.cure}"]
    for pattern, until in facts.silences.items():
        if until > facts.now:
            lines.append(f"Silenced: {pattern}, until {timestamp(until)}")
    recent = Counter(
        each.title
        for each in history
        if each.at > facts.now - WEEK and each.level not in (INFO, RESOLVED)
    )
    lines.append(f"Alerts in the last 7 days: {recent.total()}")
    lines += [f"  {count} x {title}" for title, count in recent.most_common(LISTED)]
    title = f"weekly report: {'healthy' if found.healthy else 'degraded'}"
    return message(name, INFO, title, lines, facts.now)
