"""`bob upgrade`: upgrade the nodes to this Bob and the inventory's versions, or the cloud."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Annotated, Any

import typer
from rich.markup import escape

from bob import console
from bob.commands._cluster import DEFAULT_FILE, FileOption, load_cluster, load_context
from bob.commands._operation import Options, operation
from bob.commands.deploy import CLOUD, ImageOption
from bob.errors import PreflightRefused, UsageError

if TYPE_CHECKING:
    from bob.state.operator_context import Context
    from inventory import Cluster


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
) -> None:
    """Upgrade Bob, Consul and Nomad one node at a time, or upgrade the cloud.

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
    if what:
        given = parse_images(image or ())
        _upgrade_cloud.run(options, patches=patches, build=not no_build, given=given)
        return
    wanted = load_cluster(file)
    context = load_context(options.cluster or wanted.name)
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


def staged(context: Context, wanted: Cluster, accepted: Collection[str]) -> dict[str, Any]:
    """Copy the binaries to the hosts, and return the parameters of the upgrade operation.

    Versions are checked first, to avoid transferring half a gigabyte for a refused upgrade.
    """
    from bob.clients.ssh import make_fleet
    from bob.operations.kind import refuse_guarded
    from bob.provision.install import Binary
    from bob.state.cluster_records import ClusterRecords
    from bob.toolchain import packed
    from bob.toolchain.display import Display
    from bob.toolchain.options import options_of
    from bob.upkeep.operations.upgrade import refuse_older, skews
    from bob.upkeep.upgrade.stage import most_common, stage

    cluster = ClusterRecords(context.consul()).cluster()
    running = cluster.versions
    known = running.model_dump()
    versions = {
        name: version
        for name, version in wanted.versions.model_dump().items()
        if version != known[name]
    }
    refuse_older(versions, running)
    refuse_guarded(skews(versions, running), accepted)
    with Display(console.err) as display:
        tools = options_of(wanted).ensure(display)
    binaries = [Binary(tool.name, tool.sha256, packed(tool)) for tool in tools]
    # Use the cluster's node list: the operator's file may lack nodes that joined later.
    fleet = make_fleet(cluster.model_copy(update={"ssh": wanted.ssh}), context.folder)
    try:
        with console.err.status("checking the hosts") as status:
            places, silent = stage(fleet, binaries, status.update)
    finally:
        fleet.close()
    _refuse_silent(context, silent)
    programs, others = most_common(places)
    return {"versions": versions, "programs": programs, "others": others, "nodes": list(places)}


def _refuse_silent(context: Context, silent: Mapping[str, Exception]) -> None:
    """Raise `PreflightRefused` if a live node is unreachable by SSH; skip nodes that are down.

    A live node without the binaries would stall the upgrade midway. At this point the other nodes
    have only received copies.
    """
    from bob.clients.consul import MemberStatus

    members = context.consul().agent.members()
    alive = {member.name for member in members if member.status is MemberStatus.ALIVE}
    for name, error in silent.items():
        if name in alive:
            raise PreflightRefused(
                f"{name} is in the cluster, but SSH login fails: {error}",
                cure="Every node needs the new binaries. Fix SSH access, then run this again.",
            )
        console.err.print(f"[yellow]warning:[/] {escape(name)}: {escape(str(error))}")
