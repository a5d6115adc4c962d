"""Turns `bob doctor` findings into alert causes, omitting side effects of absent hosts. Pure."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping

from bob.alerts.facts import ComputeHa, Facts
from bob.alerts.model import CRITICAL, Cause
from healthcheck.doctor.causes import CLUSTER, SERVICE, ZONE, Line
from healthcheck.findings import Finding, Level

DELAY_SECONDS = 60.0
DISTURBED_SECONDS = 300.0  # during a failover or an operation, services restart and CPUs are busy
# Warnings of lost redundancy that name no host.
REDUNDANCY = re.compile(r"service |failover: |Ceph: (only \d+ hosts|.*\((PG_DEGRADED|\w+_DOWN)\))")
COMPUTE_HA = f"{SERVICE}computeha"  # its leader's check fails for each host that is down
NUMBER = re.compile(r"(?<![\w.:-])\d[\d.:-]*")  # not part of a name like node-01
SYMPTOMS = 8


def id_of(line: Line) -> str:
    """Return the alert id for a finding, like "n2/memory" or "cluster/Ceph-full"."""
    name = f"{line.finding.subject} {line.finding.code}".strip()
    return f"{line.place}/{name.replace(' ', '-')}"


def is_side_effect(
    line: Line,
    excused: Collection[str],
    ha: ComputeHa | None = None,
    explained: Collection[str] | None = None,
) -> bool:
    """Whether a finding is explained by the `excused` hosts, which are absent or just returned.

    If `explained` is given, only the lost-redundancy warnings with those ids count as explained.
    """
    finding = line.finding
    if line.place in excused or finding.subject.startswith(ZONE):
        return True
    if finding.subject == COMPUTE_HA:
        return bool(excused) and not (ha and _compute_ha_members(finding, ha, excused))
    if finding.level is Level.CRITICAL and finding.subject.startswith(SERVICE):
        return False  # always report a complete service outage
    if hosts := _hosts(finding):
        return hosts.issubset(excused)
    began_with_them = explained is None or id_of(line) in explained
    return bool(excused) and is_lost_redundancy(line) and began_with_them


def is_lost_redundancy(line: Line) -> bool:
    """Whether the finding is a redundancy warning that any absent host could cause."""
    finding = line.finding
    warns = (line.place, finding.level) == (CLUSTER, Level.WARNING)
    return warns and bool(REDUNDANCY.match(f"{finding.subject}: {finding.what}"))


def is_first_start(line: Line, starting: Collection[str]) -> bool:
    """Whether a finding is about a new service, or a part of one like nova-console.

    If the service never comes up, its operation fails, and both are reported.
    """
    name = line.finding.subject.removeprefix(SERVICE)
    return line.place == CLUSTER and any(f"{name}-".startswith(f"{each}-") for each in starting)


def causes(
    facts: Facts,
    excused: Collection[str],
    *,
    disturbed: bool,
    explained: Collection[str] | None = None,
) -> Iterator[Cause]:
    """Yield one cause per place, subject and code. For `explained`, see `is_side_effect`."""
    diagnosis, grouped = facts.diagnosis, defaultdict(list)
    for number, line in enumerate(diagnosis.lines):
        root = line.finding.bad and number not in diagnosis.causes
        news = root and not is_side_effect(line, excused, facts.ha, explained)
        if news and not is_first_start(line, facts.starting):
            grouped[id_of(line)].append(number)
    for name, numbers in grouped.items():
        worst, *others = (diagnosis.lines[number] for number in numbers)
        symptoms = [*others, *(each for n in numbers for each in diagnosis.following(n))]
        level, members = worst.finding.level.word, dict[str, str]()
        details = [f"What to do: {worst.finding.cure or 'see bob doctor'}"]
        for line in (worst, *symptoms):
            its = _members(line, facts.ha, excused)
            members |= _qualified(line, its)
            if line.finding.subject == COMPUTE_HA:
                details += [f"Compute HA: {label}" for label in its.values()][:SYMPTOMS]
                if any(it.level == CRITICAL for h, it in facts.ha.attention.items() if h in its):
                    level = CRITICAL
        details += [f"Also: {sentence(each)}" for each in symptoms[:SYMPTOMS]]
        delay = DISTURBED_SECONDS if disturbed or worst.place in facts.settling else DELAY_SECONDS
        yield Cause(name, level, sentence(worst), tuple(details), delay, members=members)


def present(facts: Facts) -> dict[str, dict[str, str]]:
    """Return the members of every bad finding by alert id, even if it is not a root cause."""
    found: dict[str, dict[str, str]] = defaultdict(dict)
    for line in facts.diagnosis.lines:
        # Compute HA's report says for each host whether its cause has ended.
        if line.finding.bad and not (line.finding.subject == COMPUTE_HA and facts.ha.leader):
            found[id_of(line)] |= _qualified(line, _members(line, facts.ha, ()))
    return dict(found)


def _qualified(line: Line, members: Mapping[str, str]) -> dict[str, str]:
    return {f"{id_of(line)} {key}": label for key, label in members.items()}


def _hosts(finding: Finding) -> set[str]:
    return {part.partition("/")[0] for part in finding.about}


def _members(line: Line, ha: ComputeHa, excused: Collection[str]) -> dict[str, str]:
    """Return what a finding affects: its members, its hosts, or else its text without numbers."""
    finding, text = line.finding, sentence(line)
    if finding.subject == COMPUTE_HA:
        return _compute_ha_members(finding, ha, excused)
    if finding.members or finding.code:
        return {"": text} | {name: name for name in finding.members}
    if finding.about:
        return {host: f"{text} ({host})" for host in sorted(_hosts(finding).difference(excused))}
    return {NUMBER.sub("", finding.what): text}


def _compute_ha_members(
    finding: Finding, ha: ComputeHa, excused: Collection[str]
) -> dict[str, str]:
    """Return compute HA's failed daemons and reported problems, except on excused hosts."""
    daemons = sorted(_hosts(finding) - {ha.leader}) if ha.leader else ()
    found = {host: f"{host}: its computeha daemon fails its check" for host in daemons}
    found |= {host: f"{host}: {each.why}" for host, each in ha.attention.items()}
    found |= {COMPUTE_HA: "; ".join(ha.missing)} if ha.missing else {}
    return {key: label for key, label in found.items() if key not in excused}


def sentence(line: Line) -> str:
    """Format a finding as one line, prefixed with its host if it has one."""
    place = "" if line.place == CLUSTER else f"{line.place}: "
    return f"{place}{line.finding.subject}: {line.finding.what}"
