"""Generates the inventory's JSON Schema from the models, for validation in editors.

The schema covers individual values and sections, but not the cross-field rules.
"""

from __future__ import annotations

import ast
import inspect
import json
from collections.abc import Iterator
from itertools import pairwise
from typing import Any

from inventory.model import Cluster
from inventory.names import NetworkName
from inventory.values import Part

DIALECT = "https://json-schema.org/draft/2020-12/schema"
_PATTERNS = {
    "ipv4network": r"^[0-9]{1,3}(\.[0-9]{1,3}){3}/[0-9]{1,2}$",  # JSON Schema has no such format
    "path": None,
    "password": None,
}


def json_schema() -> dict[str, Any]:
    """Build the schema as JSON-serialisable data."""
    made = Cluster.model_json_schema(by_alias=True)
    for part in Part.__subclasses__():
        properties = (made if part is Cluster else made["$defs"][part.__name__])["properties"]
        for name, text in _explained(part):
            key = part.model_fields[name].alias or name
            properties[key] = dict(sorted({**properties[key], "description": text}.items()))
    schema = _plain(made)
    schema["properties"]["networks"]["required"] = [NetworkName.MGMT.value]
    schema["$defs"]["Bmc"]["oneOf"] = [
        {"required": [kind]} for kind in ("password_file", "password_env", "password")
    ]
    schema["description"] = "What `bob init -f FILE` builds. `bob inventory example` explains it."
    return {"$schema": DIALECT, **schema, "title": "Cluster inventory"}


def _explained(part: type[Part]) -> Iterator[tuple[str, str]]:
    """Yield each documented field of a model with its attribute docstring.

    pydantic can do this too, but it would then parse the source whenever the model is imported.
    """
    (found,) = ast.parse(inspect.getsource(part)).body
    lines = found.body if isinstance(found, ast.ClassDef) else []
    for line, below in pairwise(lines):
        match line, below:
            case (
                ast.AnnAssign(target=ast.Name(name)),
                ast.Expr(value=ast.Constant(value=str(text))),
            ):
                yield name, inspect.cleandoc(text)


def text() -> str:
    """Return the schema as the published JSON text."""
    return json.dumps(json_schema(), indent=2) + "\n"


def _plain(schema: Any) -> Any:
    """Strip pydantic's artefacts: generated titles, null for "unset", non-standard formats."""
    if isinstance(schema, list):
        return [_plain(item) for item in schema]
    if not isinstance(schema, dict):
        return schema
    plain: dict[str, Any] = {}
    for word, value in schema.items():
        if word == "title" and isinstance(value, str):
            continue
        if word == "default" and (value is None or isinstance(value, dict)):
            continue
        if word == "anyOf" and {"type": "null"} in value:
            kept = _plain([choice for choice in value if choice != {"type": "null"}])
            plain |= kept[0] if len(kept) == 1 else {word: kept}
        elif word == "format" and value in _PATTERNS:
            if pattern := _PATTERNS[value]:
                plain["pattern"] = pattern
        else:
            plain[word] = _plain(value)
    return plain
