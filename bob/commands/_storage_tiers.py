"""`bob storage tier`, `bob storage attach` and `bob storage quota`."""

from __future__ import annotations

import json
from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import typer

from bob import units
from bob.commands._actions import act, scene_of, show
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._operation import Options, operation
from bob.console import Format, OutputOption
from bob.errors import UsageError

Name = Annotated[str, typer.Argument(help="The tier.")]

app = typer.Typer(no_args_is_help=True, help="List, add and remove the tiers for volumes.")


@app.command()
def ls(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """List the tiers, with their free space."""
    from bob.tiers import listing

    found = listing.rows(load_context(cluster).management())
    cells = (
        (
            each.name + " (default)" * each.default,
            each.storage,
            "yes" if each.encryption else "no",
            None if each.free is None else units.decimal(each.free),
        )
        for each in found
    )
    show("tiers", [*map(asdict, found)], output, "NAME, STORAGE, ENCRYPTION, FREE", cells)


@app.command()
@operation()
def add(
    name: Name,
    disks: Annotated[
        str,
        typer.Option(metavar="CLASS", help="ssd, hdd or any. Default: ssd for fast, hdd for bulk."),
    ] = "",
    erasure: Annotated[
        bool, typer.Option("--erasure", help="Erasure coding, from five hosts on.")
    ] = False,
    *,
    options: Options,
) -> None:
    """Add a tier with its own Ceph pool."""
    from bob.tiers import requests

    options.submit(requests.on_ceph(name, disks, erasure=erasure), f"Add the tier {name}?")


@app.command()
@operation()
def rm(name: Name, *, options: Options) -> None:
    """Remove a tier without volumes, or detach such a NAS or array. No data is deleted."""
    options.run("remove-tier", name, question=f"Remove the tier {name}?")


@operation()
def attach(
    name: Annotated[str, typer.Argument(help="The name of its tier.")],
    export: Annotated[str, typer.Argument(help="An NFS export, like 10.0.1.5:/cloud.")] = "",
    driver: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            exists=True,
            dir_okay=False,
            help="For an array: its section of cinder.conf.",
        ),
    ] = None,
    mount_options: Annotated[str, typer.Option(help="Like nconnect=4.")] = "",
    *,
    options: Options,
) -> None:
    """Attach an NFS export, after a check from every host; or an iSCSI or FC array.

    Before a cloud is deployed and without Ceph, an export gets all VMs, images and volumes.
    """
    from bob.keys import NEW_ARRAY_SECTIONS
    from bob.storage.tiers import Tier
    from bob.tiers import requests

    if bool(export) == bool(driver) or (driver and mount_options):
        raise UsageError("give either an NFS export or --driver", cure="See: docs/nas-and-san.md")
    if not driver:
        options.submit(requests.on_nfs(name, export, mount_options), f"Attach {export} as {name}?")
        return
    with driver.open(encoding="utf-8-sig", errors="replace") as file:
        section = requests.section(file.read(requests.LARGEST_SECTION + 1))
    options.submit(
        requests.add(name, Tier(kind="array", driver=section["volume_driver"])),
        f"Attach the array as {name}?",
        lambda: (
            load_context(options.cluster)
            .management()
            .kv.put(NEW_ARRAY_SECTIONS + name, json.dumps(section))
        ),
    )


def quota(
    kind: Annotated[str, typer.Argument(help="s3, shares or a tier.")] = "",
    size: Annotated[str, typer.Argument(help="Like 500GB, 0 or none.")] = "",
    project: Annotated[str, typer.Option(metavar="NAME", help="Or DEPARTMENT/NAME.")] = "admin",
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Show or set a project's quota of S3, shares or a tier."""
    from bob.project_services import storage_quotas
    from bob.project_services.tenant import Tenant

    ident = (scene := scene_of(cluster)).project(project).id
    if kind:
        act(cluster, "set-storage-quota", project=ident, of=kind, size=size)
    found = storage_quotas.read(Tenant(scene.api(), ident), scene.consul).items()
    cells = ((name, f"{limit} GiB" if limit >= 0 else "none") for name, limit in found)
    show("storage-quotas", [{"kind": k, "gib": n} for k, n in found], output, "KIND, QUOTA", cells)
