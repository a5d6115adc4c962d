"""`bob vm export`."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from bob import console
from bob.commands._cloud import CloudOption, tell, vm_of
from bob.commands._vm_options import NameArgument
from bob.console import Format, OutputOption


def export(
    name: NameArgument,
    file: Annotated[
        Path, typer.Argument(help="NAME.ova, or NAME.qcow2: further disks get NAME-2.qcow2 …")
    ],
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Write a VM with all its disks to an OVA or to qcow2 files. It keeps running."""
    from bob.actions import direct
    from bob.actions.model import command
    from bob.vms import exporting

    exporting.destinations(file)
    line = command("vm", "export", name, file.name)
    with (
        vm_of(cluster, name) as (session, server),
        direct.logged(session, f"Export: {server.name}", line, server),
    ):
        files = [str(each) for each in exporting.export(session, server, file)]
    view = {"schema": "bob/vm-export/1", "id": server.id, "files": files}
    console.emit(view, output, lambda: tell(f"Wrote {', '.join(files)}."))
