"""`bob backup`: the cluster's own state in one encrypted file."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from rich.markup import escape

from bob import console, units
from bob.commands._cluster import ClusterOption
from bob.commands._passphrase import PassphraseOption
from bob.console import Format, OutputOption

if TYPE_CHECKING:
    from bob.state.operator_context import Context

SCHEMA = "bob/backup/1"
DATABASE = "mariadb"


def backup(
    file: Annotated[Path, typer.Argument(help="The file to write; it must not exist.")],
    cluster: ClusterOption = None,
    passphrase_file: PassphraseOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Save Consul, Nomad and the cluster's secrets to one encrypted file."""
    from bob.commands._cluster import load_context
    from bob.commands._passphrase import passphrase
    from bob.errors import UsageError
    from bob.upkeep.backup.run import back_up

    context = load_context(cluster)
    if file.exists():
        raise UsageError(f"{file} already exists", cure="Choose another name.")
    if not file.absolute().parent.is_dir():
        raise UsageError(f"{file.absolute().parent} is not a directory")
    left_out = _left_out(context)
    key = passphrase(passphrase_file, twice=True)
    with console.err.status("") as status:
        size = back_up(context, file, key, status.update)
    view = {
        "schema": SCHEMA,
        "cluster": context.cluster,
        "file": str(file),
        "bytes": size,
        "left_out": left_out,
    }
    text = f"{escape(str(file))}: backup of {context.cluster}, {units.binary(size)}, encrypted."
    if left_out:
        text += f"\nNot included: the data of {', '.join(left_out)}."
    if DATABASE in left_out:
        text += " For the database: bob db backup --to DIRECTORY"
    if "ceph" in left_out:
        text += "\nFor VM disks, volumes and images: bob backups"
    console.emit(view, output, lambda: console.out.print(text))


def _left_out(context: Context) -> list[str]:
    """Return the services with node-local data, which this backup does not include."""
    from bob.commands._cluster import catalogue_of
    from bob.keys import SERVICES, STORAGE

    consul = context.consul()
    known = catalogue_of(consul)
    deployed = [key.removeprefix(SERVICES) for key in consul.kv.keys(SERVICES)]
    kept = [name for name in deployed if name in known.names() and known.service(name).stays]
    return [*kept, "ceph"] if consul.kv.keys(STORAGE) else kept
