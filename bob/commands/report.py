"""`bob report`: a support bundle."""

from __future__ import annotations

import time
from contextlib import closing
from pathlib import Path
from typing import Annotated

import typer

from bob import console
from bob.commands._cluster import ClusterOption, load_context
from bob.console import Format, OutputOption
from bob.errors import UsageError


def report(
    file: Annotated[
        Path | None, typer.Argument(metavar="[FILE]", help="Default: bob-report-TIME.tar.gz")
    ] = None,
    since: Annotated[str, typer.Option(metavar="TIME", help="Where the logs start.")] = "24h",
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Write the cluster's state and logs to an archive, without secrets."""
    from bob.clients.ssh import make_fleet
    from bob.durations import parse_since
    from bob.support import bundle

    start = parse_since(since, time.time())
    path = file or Path(time.strftime("bob-report-%Y%m%dT%H%M%S.tar.gz", time.gmtime()))
    if path.exists() or not path.parent.is_dir():
        why = f"{path} exists" if path.exists() else f"{path.parent} is not a directory"
        raise UsageError(why, cure="Name a new file in an existing directory.")
    context = load_context(cluster)
    fleet = make_fleet(context.inventory(), context.folder)
    with closing(fleet), console.err.status("collecting"):
        missing = bundle.write(context, fleet, path, start)
    for each in missing:
        console.err.print(f"warning: {each}", markup=False)
    view = {"schema": "bob/report/1", "file": str(path), "missing": missing}
    text = f"Wrote {path}. It names your hosts, addresses, users and VMs."
    console.emit(view, output, lambda: typer.echo(text))
