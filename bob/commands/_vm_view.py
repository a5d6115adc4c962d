"""How VMs are printed."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import asdict
from typing import TYPE_CHECKING, Any

from bob import console
from bob.commands._cloud import tell
from bob.commands._tables import table
from bob.console import Format

if TYPE_CHECKING:
    from bob.vms.machines import Machine

SCHEMA = "bob/vm/1"
STATES = {"runs": "running", "starts": "building", "is off": "stopped"}  # for text output only


def state(machine: Machine) -> str:
    """Return the VM's state as shown in text output."""
    return STATES.get(machine.state, machine.state)


def row(machine: Machine) -> dict[str, Any]:
    """Return the VM as a flat dict for JSON output."""
    fields = asdict(machine)
    size = fields.pop("size")
    del fields["ssh_port"]  # only the commands that log in look it up
    return {**fields, **size}


def on_host(machine: Machine) -> str:
    """Return " on HOST", or "" if the host is hidden, as it is from members."""
    return f" on {machine.host}" if machine.host else ""


def report(found: Sequence[Machine], output: Format, **more: Any) -> None:
    """Print the state of VMs after a change."""

    def draw() -> None:
        for each in found:
            address = f", {each.address}" if each.address else ""
            tell(f"{each.name} is {state(each)}{on_host(each)}: {each.size}{address}")

    console.emit(
        {"schema": SCHEMA, "machines": [row(each) for each in found], **more}, output, draw
    )


def draw_table(found: Sequence[Machine], projects: Mapping[str, str] | None = None) -> None:
    """Print a table of VMs, with a project column if `projects` provides the names."""
    titles = ["NAME", "STATE", "HOST", "ADDRESS", "SIZE", "IMAGE", *(["PROJECT"] * bool(projects))]
    rows = (
        (m.name, state(m), m.host, m.address, m.size, m.image, (projects or {}).get(m.project))
        for m in found
    )
    console.out.print(table(titles, (each[: len(titles)] for each in rows)))
