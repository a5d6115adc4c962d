"""`bob undeploy`: stop a service and remove it from the desired state."""

from __future__ import annotations

from typing import Annotated

import typer

from bob import console
from bob.commands._cluster import catalogue_of, load_context
from bob.commands._operation import Options, follow, operation
from bob.errors import PreflightRefused


@operation()
def undeploy(
    service: Annotated[str, typer.Argument(help="A deployed service.")],
    options: Options,
) -> None:
    """Stop a service. Its dependencies and parameters stay."""
    from bob.project_services.features import FEATURES

    if service not in FEATURES or not _undeploy_feature(service, options):
        options.run("undeploy", service, question=f"Undeploy {service}?")


def _undeploy_feature(name: str, options: Options) -> bool:
    """Undeploy an unused network service. Return False if the name is a custom service's."""
    from dataclasses import replace

    from bob.commands._cloud import connect
    from bob.project_services import features, removal
    from bob.project_services.on_vms import tenant_of

    consul = (context := load_context(options.cluster)).consul()
    if not features.among([name], catalogue_of(consul)):
        return False
    if name in features.deployed(consul):
        with connect(context) as session:
            if count := removal.uses(tenant_of(session, ""), name):
                cure = (
                    "Remove them first. A WireGuard gateway goes 3 minutes after its last device."
                )
                raise PreflightRefused(f"{count} resources of projects use {name}", cure=cure)
    if name == features.LB:
        options.run("undeploy", features.OCTAVIA, question=f"Undeploy {name}?")
    elif requests := features.switching(consul, off=[name]):
        console.confirm(f"Restart Neutron and its agents without {name}?", yes=options.yes)
        for each in requests[:-1]:
            follow(context, each)
        replace(options, yes=True).submit(requests[-1])
    else:
        console.err.print(f"{name} is not deployed.")
    return True
