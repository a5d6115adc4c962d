"""The causes that `bob doctor` reports, without the side effects of hosts that are away. Pure."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterator

from bob.alerts.facts import Facts
from bob.alerts.model import Cause
from healthcheck.doctor.causes import CLUSTER, SERVICE, ZONE, Line
from healthcheck.findings import Level

DELAY_SECONDS = 60.0
DISTURBED_SECONDS = 300.0  # during a failover or an operation, services restart and CPUs are busy
# Warnings of lost redundancy that name no host.
REDUNDANCY = re.compile(r"service |failover: |Ceph: (only \d+ hosts|.*\((PG_DEGRADED|\w+_DOWN)\))")
COMPUTE_HA = f"{SERVICE}computeha"  # its leader's check fails for each host that is down
SYMPTOMS = 8


def id_of(line: Line) -> str:
    """Like "n2/memory". Each of Ceph's complaints is a cause of its own."""
    subject = line.finding.subject
    if subject == "Ceph":
        words = re.findall(r"[A-Za-z]\w*", line.finding.what)
        subject += " " + (words[-1] if line.finding.what.endswith(")") else " ".join(words[:4]))
    return f"{line.place}/{subject.replace(' ', '-')}"


def is_side_effect(line: Line, excused: Collection[str]) -> bool:
    """Whether the hosts that are away, or have just returned, explain a finding."""
    finding = line.finding
    hosts = {part.partition("/")[0] for part in finding.about}
    if line.place in excused or finding.subject.startswith(ZONE):
        return True
    if excused and finding.subject == COMPUTE_HA:
        return True
    if finding.level is Level.CRITICAL and finding.subject.startswith(SERVICE):
        return False  # a service that is down altogether is news
    if hosts and hosts.issubset(excused):
        return True
    if not excused or line.place != CLUSTER or finding.level is Level.CRITICAL:
        return False
    return not hosts and bool(REDUNDANCY.match(f"{finding.subject}: {finding.what}"))


def is_first_start(line: Line, starting: Collection[str]) -> bool:
    """Whether a finding is about a new service, or a part of one like nova-console.

    If the service never comes up, its operation fails, and both are reported.
    """
    name = line.finding.subject.removeprefix(SERVICE)
    return line.place == CLUSTER and any(f"{name}-".startswith(f"{each}-") for each in starting)


def causes(facts: Facts, excused: Collection[str], *, disturbed: bool) -> Iterator[Cause]:
    """One for each place and subject."""
    diagnosis, grouped = facts.diagnosis, defaultdict(list)
    for number, line in enumerate(diagnosis.lines):
        root = line.finding.bad and number not in diagnosis.causes
        if root and not is_side_effect(line, excused) and not is_first_start(line, facts.starting):
            grouped[id_of(line)].append(number)
    for name, numbers in grouped.items():
        worst, *others = (diagnosis.lines[number] for number in numbers)
        symptoms = [*others, *(each for n in numbers for each in diagnosis.following(n))]
        details = [f"What to do: {worst.finding.cure or 'see bob doctor'}"]
        details += [f"Also: {sentence(each)}" for each in symptoms[:SYMPTOMS]]
        delay = DISTURBED_SECONDS if disturbed or worst.place in facts.settling else DELAY_SECONDS
        yield Cause(name, worst.finding.level.word, sentence(worst), tuple(details), delay)


def sentence(line: Line) -> str:
    """A finding with its place."""
    place = "" if line.place == CLUSTER else f"{line.place}: "
    return f"{place}{line.finding.subject}: {line.finding.what}"
