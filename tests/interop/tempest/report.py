"""The outcome of each test, with a reason for each that did not pass."""

from __future__ import annotations

import json
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import yaml

KNOWN: Mapping[str, str] = yaml.safe_load(Path(__file__).with_name("known.yaml").read_text()) or {}
PASSED, SKIPPED, EXPLAINED, FAILED, NOT_RUN = STATES = (
    "passed", "skipped", "known failure", "failed", "not run",
)  # fmt: skip
SMOKE = re.compile(r"\[.*\bsmoke\b")
CLASS_STEP = re.compile(r"(setUpClass|tearDownClass) \((.*)\)")
EXCEPTION = re.compile(r"^[\w.]+(Error|Exception)\b.*|^tempest\.[\w.]+: .*(\nDetails: .*)?", re.M)


@dataclass(frozen=True)
class Outcome:
    test: str
    state: str
    reason: str = ""

    @property
    def unexplained(self) -> bool:
        return self.state in (FAILED, NOT_RUN)

    @property
    def area(self) -> str:
        package, kind, area, *_ = self.test.split(".")
        if package != "tempest":
            return package.partition("_")[0]
        return area if kind == "api" else kind


def untagged(test: str) -> str:
    """Some tests have the tag `slow` in their id only with a guest login."""
    return test.replace(",slow", "")


def outcomes(
    tests: Sequence[str], results: Path, known: Mapping[str, str] = KNOWN
) -> list[Outcome]:
    """The last result counts. That of a class's set-up or teardown stands for its tests."""
    found = {untagged(test): Outcome(test, NOT_RUN) for test in tests}
    for line in map(json.loads, results.read_text().splitlines() if results.exists() else ()):
        step = CLASS_STEP.fullmatch(line["test"])
        meant = (
            [test for test in tests if test.startswith(f"{step[2]}.")] if step else [line["test"]]
        )
        for test in found.keys() & map(untagged, meant):
            found[test] = _outcome(found[test].test, line["status"], line["text"], known)
    return [*found.values()]


def _outcome(test: str, status: str, text: str, known: Mapping[str, str]) -> Outcome:
    if status == "success":
        return Outcome(test, PASSED)
    if status == "skip":
        reason = re.sub(r"^\w+ skipped as |^Skipping \w+\W+", "", " ".join(text.split()))
        return Outcome(test, SKIPPED, reason)
    if status != "fail":
        return Outcome(test, NOT_RUN)
    if reason := next((why for pattern, why in known.items() if re.search(pattern, test)), ""):
        return Outcome(test, EXPLAINED, reason)
    error = EXCEPTION.search(text)
    return Outcome(test, FAILED, " ".join((error[0] if error else text[-300:]).split())[:400])


def summary(found: Sequence[Outcome]) -> str:
    """A table by area. The smoke tests are also counted in their areas."""
    rows: dict[str, Counter[str]] = defaultdict(Counter)
    for each in found:
        rows[each.area][each.state] += 1
    rows["all"] = Counter(each.state for each in found)
    rows["smoke"] = Counter(each.state for each in found if SMOKE.search(each.test))

    def line(title: str, cells: Iterable[object]) -> str:
        return f"{title:10}{''.join(f'{cell:>15}' for cell in cells)}"

    body = (line(area, (counts[state] for state in STATES)) for area, counts in rows.items())
    return "\n".join((line("", STATES), *body))


def details(found: Sequence[Outcome]) -> str:
    """The summary, then the tests that did not pass, grouped by reason."""
    groups: dict[tuple[int, str], list[str]] = defaultdict(list)
    for each in found:
        if each.state != PASSED:
            groups[-STATES.index(each.state), each.reason].append(each.test.partition("[")[0])
    parts = (
        "\n    ".join((f"{STATES[-rank]}: {reason} ({len(tests)})", *tests))
        for (rank, reason), tests in sorted(groups.items())
    )
    return "\n\n".join((summary(found), *parts)) + "\n"
