"""What the compute hosts offer, and the server groups that restrict their VMs."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from bob.census.vms import Vms
from bob.cloud.failover import Load
from bob.projects.api import COMPUTE, Client, Json
from bob.services.nova import NovaReader
from bob.updates.sensing import usable


@dataclass(frozen=True)
class Hosts:
    """`capacities` has those that accept VMs. `groups` has Nova's server groups by VM."""

    capacities: Mapping[str, Load] = field(default_factory=dict)
    groups: Mapping[str, Json] = field(default_factory=dict)

    def free(self, vms: Vms) -> dict[str, Load]:
        """What each has left."""
        found = {}
        for host, (memory, cores) in self.capacities.items():
            own = vms.by_host.get(host, ())
            found[host] = Load(
                memory - sum(v.memory for v in own), cores - sum(v.cores for v in own)
            )
        return found

    def spare_memory(self, vms: Vms, lost: Collection[str]) -> int:
        """The MiB that are left when the largest host has failed and its VMs have restarted."""
        offered = sorted(e.memory for host, e in self.capacities.items() if host not in lost)[:-1]
        return sum(offered) - sum(each.memory for each in vms.ordered if each.host)


def read(api: Client, nova: NovaReader) -> Hosts:
    """It takes one request for each host."""
    groups = api.listed(COMPUTE, "/os-server-groups", "server_groups", all_projects=1)
    return Hosts(usable(nova.capacities()), {vm: each for each in groups for vm in each["members"]})
