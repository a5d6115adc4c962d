"""Checks the versions of a node upgrade, and copies its binaries to the hosts."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Any

from rich.markup import escape

from bob import console
from bob.errors import PreflightRefused

if TYPE_CHECKING:
    from bob.state.operator_context import Context
    from inventory import Cluster


def checked_versions(
    context: Context, wanted: Cluster, accepted: Collection[str]
) -> dict[str, str]:
    """Return the inventory's versions that are new. Refuses downgrades, also of Bob, and skews."""
    from bob.operations.kind import refuse_guarded
    from bob.state.cluster_records import ClusterRecords
    from bob.state.versions import by_node, refuse_downgrade
    from bob.upkeep.operations.upgrade import refuse_older, skews

    refuse_downgrade(by_node(context.consul().catalog.checks()).values())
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
    return versions


def staged(context: Context, wanted: Cluster, accepted: Collection[str]) -> dict[str, Any]:
    """Copy the binaries to the hosts, and return the parameters of the upgrade operation.

    Versions are checked first, to avoid transferring half a gigabyte for a refused upgrade.
    """
    from bob.clients.ssh import make_fleet
    from bob.provision.install import Binary
    from bob.state.cluster_records import ClusterRecords
    from bob.toolchain import packed
    from bob.toolchain.display import Display
    from bob.toolchain.options import options_of
    from bob.upkeep.upgrade.stage import most_common, stage

    versions = checked_versions(context, wanted, accepted)
    cluster = ClusterRecords(context.consul()).cluster()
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
