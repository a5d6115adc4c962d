"""Formats Nomad job plans for display."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from bob.clients.nomad import Plan

# Nomad's names for what happens to instances, in the order shown.
UPDATES = {
    "Place": "place",
    "DestructiveUpdate": "replace",
    "InPlaceUpdate": "update in place",
    "Migrate": "move",
    "Stop": "stop",
}
WHOLE = {"Added": "added", "Deleted": "removed"}  # shown as one line, not field by field
LISTED = 8  # differences of one job that a summary still lists
EXHAUSTED = "without enough"
SHOWN = 60  # characters shown of a long value, such as a template


def describe(plan: Plan) -> tuple[str, ...]:
    """Describe what registering the job would change; empty if nothing."""
    if not plan.changes:
        return ()
    if plan.diff_type == "Added":
        return ("new job", *_updates(plan))
    return (*_differences(plan.diff, ""), *_updates(plan))


def summarize(plan: Plan) -> tuple[str, ...]:
    """Describe a plan like `describe`, but only count its differences if there are many."""
    lines, updates = describe(plan), tuple(_updates(plan))
    if (count := len(lines) - len(updates)) <= LISTED:
        return lines
    return (f"{count} changes, which bob service plan lists", *updates)


def unplaced(plan: Plan) -> tuple[str, ...]:
    """Describe Nomad's placement failures, one line per task group."""
    return tuple(_reason(group, metrics) for group, metrics in sorted(plan.unplaced.items()))


def cure_for(reasons: Iterable[str]) -> str:
    """Return what an operator can do about the results of `unplaced`."""
    cure = "Add nodes, or bring back those that are down or in maintenance (bob status)."
    if any(EXHAUSTED in each for each in reasons):
        cure += " Or make room with fewer instances of other services: bob scale SERVICE COUNT"
    return cure


def _updates(plan: Plan) -> Iterator[str]:
    for group, counts in sorted(plan.updates.items()):
        doing = [f"{word} {counts[name]}" for name, word in UPDATES.items() if counts.get(name)]
        if doing:
            yield f"group {group}: {', '.join(doing)}"


def _differences(part: Mapping[str, Any], place: str) -> Iterator[str]:
    """Yield the changed fields of a diff, recursively."""
    for field in part.get("Fields") or ():
        if field["Type"] != "None":
            old, new = (_short(field[side]) for side in ("Old", "New"))
            yield f"{place}{field['Name']}: {old} -> {new}"
    for kind, name in (("TaskGroups", "group "), ("Tasks", "task "), ("Objects", "")):
        for inner in part.get(kind) or ():
            inside = f"{place}{name}{inner['Name']}"
            if inner["Type"] in WHOLE and (name or inner["Name"] == "Template"):
                yield f"{inside}{_destination(inner)}: {WHOLE[inner['Type']]}"
            elif inner["Type"] != "None":
                yield from _differences(inner, f"{inside} ")


def _destination(template: Mapping[str, Any]) -> str:
    fields = template.get("Fields") or ()
    return "".join(f" {f['Old'] or f['New']}" for f in fields if f["Name"] == "DestPath")


def _short(value: str) -> str:
    line = " ".join(value.split()) or "(none)"
    return line if len(line) <= SHOWN else line[: SHOWN - 1] + "…"


def _reason(group: str, metrics: Mapping[str, Any]) -> str:
    more = 1 + (metrics.get("CoalescedFailures") or 0)
    reasons = [f"{metrics.get('NodesEvaluated', 0)} hosts evaluated"]
    for key, words in (
        ("ConstraintFiltered", "{count} excluded by {name}"),
        ("ClassFiltered", "{count} of class {name} excluded"),
        ("DimensionExhausted", "{count} " + EXHAUSTED + " {name}"),
    ):
        for name, count in sorted((metrics.get(key) or {}).items()):
            reasons.append(words.format(name=name, count=count))
    return f"group {group}: no host for {more} instance(s): {', '.join(reasons)}"
