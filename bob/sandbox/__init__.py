"""Emulated hosts on one Linux machine: see `layout` for what a sandbox consists of.

    sandbox = up("demo", 3)
    subprocess.run(sandbox.ssh_command("n1", ["uptime"]))
    sandbox.bmc("n1").power("off")
    down("demo")

Imports are inside the functions: each host's mainboard imports this package and must stay small.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from bob.sandbox.equipment import Equipment
    from bob.sandbox.record import Sandbox


def _silent(_: str) -> None:
    """Discard a progress message."""


def up(
    name: str,
    nodes: int | None = None,
    say: Callable[[str], None] = _silent,
    equipment: Equipment | None = None,
) -> Sandbox:
    """Bring up or complete a sandbox; return when all its hosts are ready."""
    from bob.sandbox import lifecycle

    return lifecycle.up(name, nodes, say, equipment)


def down(name: str, say: Callable[[str], None] = _silent) -> bool:
    """Remove a sandbox completely. Return False if it did not exist."""
    from bob.sandbox import lifecycle

    return lifecycle.down(name, say)


def load(name: str) -> Sandbox:
    """Load an existing sandbox. Raises `UsageError` if there is none with that name."""
    from bob.sandbox.record import Sandbox

    return Sandbox.load(name)
