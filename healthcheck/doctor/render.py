"""Prints a diagnosis: the problems, their fixes and the number of checks passed."""

from __future__ import annotations

from collections.abc import Sequence

from rich.console import Console
from rich.markup import escape

from healthcheck.doctor.causes import Line
from healthcheck.doctor.decide import Diagnosis
from healthcheck.findings import Finding, Level, worst

COLOURS = {Level.CRITICAL: "bold red", Level.WARNING: "yellow", Level.NOTE: "cyan"}


def render(diagnosis: Diagnosis, console: Console) -> None:
    """Print the verdict and every finding that is not OK, most severe first."""
    verdict = "[bold green]healthy[/]" if diagnosis.healthy else "[bold red]degraded[/]"
    console.print(f"[bold]Cluster {escape(diagnosis.cluster)}[/]: {verdict}")
    groups = [
        (line, diagnosis.following(number))
        for number, line in enumerate(diagnosis.lines)
        if number not in diagnosis.causes and line.finding.level is not Level.OK
    ]
    alike: dict[Finding, list[str]] = {}  # identical findings of several nodes share one line
    for line, following in groups:
        if not following:
            alike.setdefault(line.finding, []).append(line.place)
    for line, following in sorted(groups, key=lambda group: -_level((group[0], *group[1]))):
        places = [line.place] if following else alike.pop(line.finding, [])
        if places:
            _print(", ".join(places), line.finding, following, console)
    well = sum(line.finding.level is Level.OK for line in diagnosis.lines)
    console.print(f"{well} of {len(diagnosis.lines)} checks passed.")


def _level(lines: Sequence[Line]) -> Level:
    return worst(line.finding for line in lines)


def _print(place: str, finding: Finding, following: Sequence[Line], console: Console) -> None:
    """Print a cause and its consequences, at the highest severity among them."""
    level = max(finding.level, _level(following))
    head = f"[{COLOURS[level]}]{level.word}[/]"
    console.print(f"{head} {escape(place)}: {escape(finding.subject)}: {escape(finding.what)}")
    if finding.cure:
        console.print(f"    -> {escape(finding.cure)}")
    if following:
        console.print("    [dim]As a result:[/]")
    for text in merged(following):
        console.print(f"      [dim]{escape(text)}[/]")


def merged(lines: Sequence[Line]) -> list[str]:
    """Format the findings, merging those with the same text across nodes and subjects."""
    found: dict[str, tuple[dict[str, None], dict[str, None]]] = {}
    for line in lines:
        places, subjects = found.setdefault(line.finding.what, ({}, {}))
        places[line.place] = None
        subjects[line.finding.subject] = None
    return [
        f"{', '.join(places)}: {', '.join(subjects)}: {what}"
        for what, (places, subjects) in found.items()
    ]
