"""The names and error types that other programs share with the inventory.

They are separate from the models, which are too slow to import for quick commands.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

COMPUTE = "compute"
"""The role of nodes that run virtual machines."""


class NetworkName(enum.StrEnum):
    """A network: its own NIC on each node, its own Consul datacenter `<cluster>-<network>`."""

    MGMT = "mgmt"
    STORAGE = "storage"
    TENANT = "tenant"


@dataclass(frozen=True, order=True)
class Violation:
    """One broken rule, or one warning. `line` counts from 1; `key` is like `nodes[2].bmc.port`."""

    file: Path
    line: int
    key: str
    message: str

    def __str__(self) -> str:
        """Format the violation as editors and compilers do: `file:line: key: message`."""
        return f"{self.file}:{self.line}: " + (f"{self.key}: " if self.key else "") + self.message


class InventoryError(Exception):
    """The inventory is invalid. `violations` lists every reason, in line order."""

    def __init__(self, violations: Iterable[Violation]) -> None:
        self.violations = tuple(sorted(violations))
        super().__init__("\n".join(map(str, self.violations)))
