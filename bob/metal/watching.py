"""The leader's check of the bare-metal machines."""

from __future__ import annotations

from bob.clients.consul import Consul
from bob.clients.openstack import BARE_METAL, Client
from bob.metal import machines
from bob.operations.reports import report
from bob.state.cluster_records import ClusterRecords

REPORT = "metal"


def check(consul: Consul, api: Client) -> None:
    """Report failed machines, and put any node of the cluster in maintenance in Ironic.

    One can be enrolled through Ironic's own API, or join the cluster later. In maintenance, Ironic
    neither enforces its power state nor cleans it.
    """
    nodes, cluster = machines.nodes(api), ClusterRecords(consul).cluster()
    report(consul, REPORT, *machines.findings(nodes, cluster))
    for node in nodes:
        if (own := machines.own_node(node, cluster)) and not node["maintenance"]:
            reason = {"reason": f"it is the node {own} of this cluster"}
            api.ask(BARE_METAL, "PUT", f"/nodes/{node['uuid']}/maintenance", reason)
