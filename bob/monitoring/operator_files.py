"""Loads an operator's YAML file into a model, reporting the file and line of each error."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TypeVar

from pydantic import BaseModel, ValidationError

from bob.errors import UsageError
from inventory import InventoryError, Violation, document

Model = TypeVar("Model", bound=BaseModel)
Fault = tuple[tuple[str | int, ...], str]
MESSAGES = {
    "extra_forbidden": "unknown key",
    "missing": "is missing",
    "model_type": "must be a mapping",
}
SHOWN = 20


def load(
    path: Path,
    model: type[Model],
    check: Callable[[Model], Iterable[Fault]] = lambda _: (),
    verbatim: document.Verbatim | None = None,
) -> Model:
    """Load and validate a file. `check` adds validation beyond the model. Raises `UsageError`."""
    try:
        parsed = document.read(path, verbatim)
    except InventoryError as error:
        raise _refusal(path, error.violations) from None
    try:
        found = model.model_validate(parsed.data)
        faults = list(check(found))
    except ValidationError as error:
        faults = [
            (each["loc"], MESSAGES.get(each["type"], each["msg"].removeprefix("Value error, ")))
            for each in error.errors()
        ]
    if violations := [*parsed.violations, *(parsed.violation(*fault) for fault in faults)]:
        raise _refusal(path, violations)
    return found


def _refusal(path: Path, violations: Iterable[Violation]) -> UsageError:
    lines = "".join(f"\n  {each}" for each in list(violations)[:SHOWN])
    return UsageError(f"{path} is invalid:{lines}", cure="Fix these lines. Nothing was changed.")
