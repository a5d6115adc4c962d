"""`bob upgrade`: upgrade the nodes to this Bob and the inventory's versions, or the cloud."""

from __future__ import annotations

from dataclasses import replace
from typing import Annotated

import typer

from bob import console
from bob.commands._cluster import DEFAULT_FILE, FileOption, load_cluster, load_context
from bob.commands._operation import Options, operation
from bob.commands._upgrade_nodes import staged as staged
from bob.commands.deploy import CLOUD, ImageOption
from bob.errors import UsageError


@operation(cluster_first=True)
def upgrade(
    what: Annotated[
        str | None,
        typer.Argument(metavar="[cloud]", help="Upgrade OpenStack instead of the nodes."),
    ] = None,
    file: FileOption = DEFAULT_FILE,
    *,
    options: Options,
    stage_only: Annotated[
        bool, typer.Option("--stage-only", help="Only copy the binaries to the nodes.")
    ] = False,
    patches: Annotated[
        bool, typer.Option("--patches", help="For cloud: keep its release, and only patch it.")
    ] = False,
    no_build: Annotated[
        bool, typer.Option("--no-build", help="For cloud: use the images in the registry.")
    ] = False,
    image: ImageOption = None,
    everything: Annotated[
        bool,
        typer.Option("--all", help="Back up, then upgrade the nodes, Ceph and every service."),
    ] = False,
) -> None:
    """Upgrade Bob, Consul and Nomad one node at a time, or upgrade the cloud.

    After installing a new Bob, use --all. If it is interrupted, run it again to resume.

    `bob upgrade cloud` moves to the next OpenStack release. On the latest one, it rebuilds the
    images from current packages and rolls them out.
    """
    from bob.commands import _upgrade_cloud
    from bob.services.deploy.images import parse_images

    if what not in (None, CLOUD):
        raise UsageError(f"cannot upgrade {what!r}", cure="Use bob upgrade, or bob upgrade cloud.")
    for_cloud = patches or no_build or image
    if (what and stage_only) or (for_cloud and not what):
        raise UsageError(
            "these options do not go together",
            cure="--stage-only is for the nodes; --patches, --no-build and --image are for cloud.",
        )
    if everything and (what or stage_only or options.detach):
        raise UsageError(
            "--all cannot be combined with cloud, --stage-only or --detach",
            cure="Run bob upgrade --all on its own.",
        )
    if what:
        given = parse_images(image or ())
        _upgrade_cloud.run(options, patches=patches, build=not no_build, given=given)
        return
    wanted = load_cluster(file)
    context = load_context(options.cluster or wanted.name)
    if everything:
        from bob.commands import _upgrade_all

        _upgrade_all.run(context, wanted, options)
        return
    params = staged(context, wanted, options.accept or ())
    if stage_only:
        view = {"schema": "bob/upgrade/1", "cluster": context.cluster, **params}
        console.emit(
            view, options.output, lambda: console.out.print("The binaries are on the nodes.")
        )
        return
    question = f"Upgrade {context.cluster}, one node at a time?"
    replace(options, cluster=context.cluster).run(
        "upgrade", context.cluster, params=params, question=question
    )
