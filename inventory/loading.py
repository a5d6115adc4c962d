"""Loads an inventory: checks the YAML, each value and the rules, and reports all violations."""

from __future__ import annotations

import difflib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pydantic import BaseModel, ValidationError
from pydantic_core import ErrorDetails

from inventory import model, typos
from inventory.document import Document, NotText, Place, folder_of, parse, read_text
from inventory.facts import gather
from inventory.model import Cluster
from inventory.names import InventoryError, NetworkName, Violation
from inventory.rules import RULES, WARNINGS, Finding, check

NEAR = 0.7  # minimum similarity of a misspelt key to the real one
_PARTS: dict[str | int, type[BaseModel]] = {
    "ssh": model.Ssh,
    "networks": model.Network,
    "compute_ha": model.ComputeHa,
    "times": model.Times,
    "versions": model.Versions,
    "toolchain": model.Toolchain,
    "nodes": model.Node,
    "bmc": model.Bmc,
    "firewall": model.Firewall,
    "vm_network": model.VmNetwork,
}
"""The model of each section, by its key in the file."""
_MODELS: list[type[BaseModel]] = [Cluster, *_PARTS.values()]
_KEYS = {
    *NetworkName,
    *(f.alias or name for part in _MODELS for name, f in part.model_fields.items()),
}


@dataclass(frozen=True)
class Loaded:
    """A valid cluster, and the warnings about its inventory file."""

    cluster: Cluster
    warnings: tuple[Violation, ...]


def load(path: Path) -> Loaded:
    """Read an inventory. Raises `InventoryError` with every violation found."""
    try:
        text = read_text(path)
    except NotText as error:
        raise InventoryError([Violation(path, error.line, "", str(error))]) from error
    try:
        return _validate(parse(path, text))
    except InventoryError:
        corrected, mistakes = typos.correct(path, text, _KEYS)
        if not mistakes:
            raise
    try:
        _validate(parse(path, corrected))
    except InventoryError as error:
        mistakes += error.violations
    raise InventoryError(mistakes)


def _validate(document: Document) -> Loaded:
    violations = [*document.violations, *_correct_keys(document, document.data, ())]
    cluster = None
    try:
        cluster = Cluster.model_validate(
            document.data,
            by_alias=True,
            by_name=False,
            context={"folder": folder_of(document.file)},
        )
    except ValidationError as error:
        violations += (_translate(document, details) for details in error.errors())
    facts = gather(document)
    violations += (_locate(document, finding) for finding in check(facts, RULES))
    # For a key with a look-alike character, drop errors like "user: unknown key; did you mean
    # user?".
    told = {(violation.line, violation.key) for violation in document.odd}
    violations = [one for one in violations if (one.line, one.key) not in told]
    violations += document.odd
    if violations or cluster is None:
        raise InventoryError(violations)
    warnings = sorted(_locate(document, finding) for finding in check(facts, WARNINGS))
    return Loaded(cluster, tuple(warnings))


def _correct_keys(document: Document, data: Any, place: Place) -> Iterator[Violation]:
    """Report misspelt keys and rename them, so that the real key is not also reported missing."""
    if isinstance(data, list):
        for index, item in enumerate(data):
            yield from _correct_keys(document, item, (*place, index))
    if not isinstance(data, dict):
        return
    keys = _keys_at(place)
    for name in list(data):
        unused = [key for key in keys if key not in data]
        if name not in keys and (near := difflib.get_close_matches(name, unused, 1, NEAR)):
            yield document.violation((*place, name), f"unknown key; did you mean {near[0]}?")
            data[near[0]] = data.pop(name)
            depth = len(place)
            for old in [old for old in document.lines if old[: depth + 1] == (*place, name)]:
                document.lines[*place, near[0], *old[depth + 1 :]] = document.lines[old]
    for name, value in data.items():
        yield from _correct_keys(document, value, (*place, name))


def _keys_at(place: Place) -> list[str]:
    """Return the valid keys of the mapping at `place`; empty if it is free-form or unknown."""
    if place[-1:] == ("addresses",) or place == ("networks",):
        return [str(name) for name in NetworkName]
    nested = place[:1] in (("nodes",), ("networks",)) and len(place) == 2
    part = _PARTS.get(place[0] if nested else place[-1]) if place else Cluster
    return [field.alias or name for name, field in part.model_fields.items()] if part else []


def _locate(document: Document, finding: Finding) -> Violation:
    message = finding.message
    if finding.first is not None:
        message += f" (first in line {document.line(finding.first)})"
    return document.violation(finding.place, message)


def _translate(document: Document, details: ErrorDetails) -> Violation:
    """Convert a pydantic error to a violation worded in terms of the YAML file."""
    place: Place = tuple(step for step in details["loc"] if step != "[key]")
    return document.violation(place, _message(details["type"], place, details))


def _message(kind: str, place: Place, details: ErrorDetails) -> str:
    value: Any = details["input"]
    if kind == "missing":
        return "required, but missing"
    if kind == "extra_forbidden":
        return _unknown_key(place)
    if kind == "string_too_short":
        return "must not be empty"
    if value is None:
        return "has no value; give one or remove the key"
    if kind == "string_type" and isinstance(value, bool | int | float):
        return "must be text; put it in quotes"
    if kind == "int_type" and isinstance(value, str) and value.strip().isdigit():
        return "must be a number; write it without quotes"
    if kind in {"model_type", "dict_type", "mapping_type", "model_attributes_type"}:
        return "must be a mapping of keys to values"
    if kind == "tuple_type":
        return "must be a list"
    return details["msg"].removeprefix("Value error, ").replace("Input should", "must", 1)


def _unknown_key(place: Place) -> str:
    *around, wrong = place
    part = next((_PARTS[step] for step in reversed(around) if step in _PARTS), Cluster)
    keys = [field.alias or name for name, field in part.model_fields.items()]
    if near := difflib.get_close_matches(str(wrong), keys, n=1, cutoff=NEAR):
        return f"unknown key; did you mean {near[0]}?"
    return f"unknown key; valid keys: {', '.join(keys)}"
