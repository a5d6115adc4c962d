"""Compute host capacities, and the server groups that constrain VM placement."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from bob.census.vms import Vms
from bob.clients.openstack import COMPUTE, Client, Json
from bob.cloud import host_groups
from bob.cloud.failover import Load
from bob.cloud.host_groups import HostGroup
from bob.services.nova import NovaReader
from bob.updates.sensing import usable


@dataclass(frozen=True)
class Hosts:
    """The capacities of the hosts that accept VMs, and Nova's server groups by VM id."""

    capacities: Mapping[str, Load] = field(default_factory=dict)
    groups: Mapping[str, Json] = field(default_factory=dict)
    host_groups: Sequence[HostGroup] = ()

    def free(self, vms: Vms) -> dict[str, Load]:
        """Return the unallocated memory and cores of each host."""
        found = {}
        for host, (memory, cores) in self.capacities.items():
            own = vms.by_host.get(host, ())
            found[host] = Load(
                memory - sum(v.memory for v in own), cores - sum(v.cores for v in own)
            )
        return found

    def spare_memory(self, vms: Vms, lost: Collection[str]) -> int:
        """Return the MiB that would be free after evacuating the largest host."""
        offered = sorted(e.memory for host, e in self.capacities.items() if host not in lost)[:-1]
        return sum(offered) - sum(each.memory for each in vms.ordered if each.host)


def read(api: Client, nova: NovaReader) -> Hosts:
    """Fetch the capacities, server groups and host groups. Costs one request per host."""
    groups = api.listed(COMPUTE, "/os-server-groups", "server_groups", all_projects=1)
    by_vm = {vm: each for each in groups for vm in each["members"]}
    return Hosts(usable(nova.capacities()), by_vm, host_groups.read(api))
