"""`bob vm ls`, which `bob.__main__` can run without building the Typer app."""

from __future__ import annotations

from bob import console
from bob.commands import _vm_view
from bob.commands._cloud import read_vms, tell
from bob.console import Format
from bob.vms.listing import Reader
from bob.vms.machines import Machine


def show(cluster: str | None, output: Format) -> None:
    """Print the VMs."""

    def read(reader: Reader) -> tuple[list[Machine], dict[str, str]]:
        found = reader.all()
        return found, reader.projects(found) if output is Format.TEXT else {}

    def draw() -> None:
        if found:
            _vm_view.draw_table(found, projects)
        else:
            tell("There are no VMs. Start one: bob launch")

    found, projects = read_vms(cluster, read)
    view = {"schema": _vm_view.SCHEMA, "machines": list(map(_vm_view.row, found))}
    console.emit(view, output, draw)
