"""Tests one VLAN between hosts, for `bob network trace`."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing

from bob.clients.ssh import make_fleet
from bob.cloud import networks
from bob.state.operator_context import Context
from bob.verify import sense


def probe(context: Context, vlan: int, hosts: Sequence[str]) -> bool:
    """Return whether frames pass between two hosts on a VLAN; 0 is untagged. Raises `BobError`."""
    compute = {each["name"]: each for each in networks.compute_hosts(context.consul())}
    with closing(make_fleet(inventory := context.inventory(), context.folder)) as fleet:
        (answers,) = sense.networks(fleet, inventory, hosts, {"VMs": vlan}, compute)
    return all(each.get("VMs", {}).get("heard") for each in answers.values())
