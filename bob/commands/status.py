"""`bob status`: nodes, servers, voters, leaders, agents per network, Nomad and services."""

from __future__ import annotations

from bob.commands._cluster import ClusterOption
from bob.commands._status import show
from bob.console import Format, OutputOption


def status(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """Show the state of the cluster. Exits 9 if degraded."""
    show(cluster, output)
