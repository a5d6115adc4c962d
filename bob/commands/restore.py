"""`bob restore`: restore a cluster's state from a backup file."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer
from rich.markup import escape

from bob import console
from bob.commands._cluster import ClusterOption
from bob.commands._operation import AcceptOption
from bob.commands._passphrase import PassphraseOption
from bob.console import Format, OutputOption, YesOption

SCHEMA = "bob/restore/1"


def restore(
    file: Annotated[Path, typer.Argument(exists=True, dir_okay=False, help="The backup file.")],
    cluster: ClusterOption = None,
    passphrase_file: PassphraseOption = None,
    accept: AcceptOption = None,
    yes: YesOption = False,
    output: OutputOption = Format.TEXT,
) -> None:
    """Restore Consul and Nomad from a backup.

    On a workstation that does not know the cluster, it restores only the secrets, CAs and
    inventory. Run it again to restore the cluster's data.
    """
    from bob import paths
    from bob.commands import _reinstall
    from bob.commands._cluster import load_context
    from bob.commands._passphrase import passphrase
    from bob.state.operator_context import CONTEXT_FILE, Context
    from bob.upkeep.backup import data_services, run, sealing

    with file.open("rb") as source:
        label = sealing.read_label(source, str(file))
    key = passphrase(passphrase_file, twice=False)
    view = {"schema": SCHEMA, "cluster": label.cluster, "made": label.made}
    if cluster is None and not (paths.cluster_dir(label.cluster) / CONTEXT_FILE).exists():
        name = run.know_again(file, key)
        Context.load(name).save()
        text = (
            f"This workstation knows {name} again. If the cluster is still running: bob status. On "
            "bare hosts, first run bob init, then bob restore again."
        )
        console.emit(
            {**view, "restored": "machine"}, output, lambda: console.out.print(escape(text))
        )
        return
    context = load_context(cluster)
    console.confirm(f"Restore {context.cluster} to {label.made}?", yes=yes)
    running = data_services.running(context.management())
    with console.err.status("") as status:
        run.restore(context, file, key, accept or (), status.update)
    text = f"{context.cluster} was restored to {label.made}."
    recorded = data_services.recorded(context.management())
    if _reinstall.reinstall(context) or recorded - running:
        run.replace_missing(context.nomad())
        text += " The services' packages and images are on the hosts; see bob status."
        text = " ".join((text, *(data_services.NEXT_STEPS[name] for name in sorted(recorded))))
    else:
        with console.err.status("") as status:
            run.await_services(context, status.update)
    console.emit({**view, "restored": "cluster"}, output, lambda: console.out.print(escape(text)))
