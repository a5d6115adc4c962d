"""The inventory: the operator's description of the cluster, validated before it is used.

- `names`: network and role names, and the error types.
- `values`: value types, such as labels, addresses, ranges and paths.
- `model`: frozen models that mirror the YAML file.
- `servers`: the choice of servers.
- `document`: text decoding, and YAML parsing with the line of each key.
- `facts`: a file's individually valid values, with their locations.
- `rules`, `compute_ha_rules`: cross-field validation and warnings, reported as `findings`.
- `loading`: turns a file into a cluster and warnings, or reports all violations at once.
- `schema`: the JSON Schema for editors.

Everything except `names` is imported lazily: the models are slow to import, and most programs never
parse or validate a file.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

from inventory.names import InventoryError, NetworkName, Violation

if TYPE_CHECKING:
    from inventory.loading import Loaded, load
    from inventory.model import (
        Bmc,
        Cluster,
        Network,
        Node,
        PasswordUnavailable,
        Ssh,
        Toolchain,
        ToolName,
        Versions,
        choose_servers,
    )

__all__ = [
    "Bmc",
    "Cluster",
    "InventoryError",
    "Loaded",
    "Network",
    "NetworkName",
    "Node",
    "PasswordUnavailable",
    "Ssh",
    "ToolName",
    "Toolchain",
    "Versions",
    "Violation",
    "choose_servers",
    "load",
]


PLACES = {"Loaded": "loading", "load": "loading"}


def __getattr__(name: str) -> Any:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"{__name__}.{PLACES.get(name, 'model')}"), name)
