"""`bob undeploy`: stop a service and remove it from the desired state."""

from __future__ import annotations

from typing import Annotated

import typer

from bob import console
from bob.commands import _k8s_offer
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
    """Undeploy an unused optional service. Return False if the name is a custom service's."""
    from dataclasses import replace

    from bob.commands._cloud import connect
    from bob.operations.record import Request
    from bob.project_services import features, removal
    from bob.project_services.on_vms import tenant_of
    from bob.project_services.s3 import accounts
    from bob.storage.tiers import SHARE

    consul = (context := load_context(options.cluster)).consul()
    if not features.among([name], catalogue_of(consul)):
        return False
    if name == features.K8S:
        _k8s_offer.withdraw(context, yes=options.yes)
        return True
    if name == features.LB and features.K8S in features.deployed(consul):
        raise PreflightRefused("Kubernetes needs load balancers", cure="First: bob undeploy k8s")
    if name == features.ENCRYPTION:
        cure = "To offer no more of them: openstack volume type set --private TYPE"
        raise PreflightRefused("encrypted volumes and their backups need it", cure=cure)
    if name == features.S3 and (used := accounts.read(consul)):
        raise PreflightRefused(f"{len(used)} projects have buckets", cure="Remove them first.")
    if name in features.deployed(consul) - {features.S3}:
        with connect(context) as session:
            if count := removal.uses(tenant_of(session, ""), name):
                late = " A WireGuard gateway goes 3 minutes after its last device."
                cure = "Remove them first." + late * (name == features.VPN)
                raise PreflightRefused(f"{count} resources of projects use {name}", cure=cure)
    if name == features.SHARES and name in features.deployed(consul):
        console.confirm(f"Undeploy {name}?", yes=options.yes)
        follow(context, Request("remove-tier", SHARE))
        options = replace(options, yes=True)
    if name in features.PARTS.values():
        options.run("undeploy", features.FEATURES[name].services[0], question=f"Undeploy {name}?")
    elif requests := features.switching(consul, off=[name]):
        console.confirm(f"Restart Neutron and its agents without {name}?", yes=options.yes)
        for each in requests[:-1]:
            follow(context, each)
        replace(options, yes=True).submit(requests[-1])
    else:
        console.err.print(f"{name} is not deployed.")
    return True
