"""Queries the hosts for pending updates, Nova for the VMs' placement, and their load."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Mapping, Sequence

from bob.clients.consul import Consul
from bob.clients.openstack import COMPUTE, Json
from bob.cloud import host_groups
from bob.cloud.failover import Load
from bob.cloud.host_groups import HostGroup
from bob.durations import iso
from bob.errors import BobError
from bob.keys import UPDATES
from bob.monitoring.database import Database
from bob.operations.once import INTERRUPTIONS, Once, await_task, start_task
from bob.operations.step import OperationContext
from bob.projects.api import Api
from bob.services.nova import NovaReader
from bob.services.openstack import admin_login
from bob.updates import placement
from bob.updates.by_load import COOLDOWN_SECONDS, HOLD_SECONDS, WINDOW_SECONDS, Usage
from bob.updates.packages import Pending
from bob.updates.placement import Layout, Vm
from bob.waiting import Deadline
from computeha.evacuation.nova import NO, TPM, host_name, together

TASK = "updates"
ON = (1, 3)  # Nova's power states running and paused


def layout(context: OperationContext) -> Layout:
    """Read the current VM placement from Nova; empty if no cloud is deployed."""
    if "compute" not in context.view().services:
        return Layout({}, ())
    api, nova = Api(context), NovaReader(admin_login(context))
    capacities = usable(nova.capacities())
    groups = api.listed(COMPUTE, "/os-server-groups", "server_groups", all_projects=1)
    group_of = {member: group for group in groups for member in group["members"]}
    servers = api.listed(COMPUTE, "/servers/detail", "servers", all_tenants=1)
    bound = host_groups.read(api)
    return Layout(capacities, (vm_of(e, group_of.get(e["id"], {}), bound) for e in servers))


def usage(database: Database, measurement: str) -> dict[str, Usage]:
    """Read the CPU usage of each `host` or `vm` that has metrics for the whole hold time."""
    end, means = int(time.time()), defaultdict(list)
    for row in database.rows(
        f'SELECT mean(cpu_percent) AS cpu, last(cores) AS cores FROM "{measurement}" '
        f"WHERE time >= {end - HOLD_SECONDS}s AND time < {end}s "
        f'GROUP BY "{measurement}", time({WINDOW_SECONDS}s, {end % WINDOW_SECONDS}s) fill(none)'
    ):
        if row.get("cpu") is not None:
            means[row[measurement], int(row.get("cores") or 0)].append(row["cpu"] / 100)
    return {
        name: Usage(min(each), max(each), cores)
        for (name, cores), each in means.items()
        if len(each) >= HOLD_SECONDS // WINDOW_SECONDS
    }


def resting(api: Api) -> set[str]:
    """Return the VMs in their cooldown, and the hosts whose metrics predate a migration."""

    def since(seconds: int) -> list[Json]:
        query = {"changes-since": iso(time.time() - seconds)}
        return list(api.ask(COMPUTE, "GET", "/os-migrations", query=query)["migrations"])

    ends = "source_compute", "dest_compute"
    hosts = {host_name(each[end]) for each in since(HOLD_SECONDS) for end in ends}
    return hosts | {each["instance_uuid"] for each in since(COOLDOWN_SECONDS)}


def usable(capacities: Mapping[str, Mapping[str, int]]) -> dict[str, Load]:
    """Convert Placement's inventories to capacities, for the hosts that accept VMs."""
    accepting = ((host, units) for host, units in capacities.items() if units.get("DISK_GB") != 0)
    return {host: Load(units["MEMORY_MB"], units["VCPU"]) for host, units in accepting}


def vm_of(server: Json, group: Json, bound: Sequence[HostGroup] = ()) -> Vm:
    """Build a `Vm` from Nova's server and server group documents. Pure."""
    flavor, status = server["flavor"], server["status"]
    specs = " ".join(flavor["extra_specs"])
    obstacles = {
        "it has a TPM": TPM in server["metadata"] or "hw:tpm" in specs,
        "it has a PCI device": "pci_passthrough" in specs,
        "it is in an affinity group": group.get("policy") == "affinity" and group["members"][1:],
        f"its status is {status}": status not in ("ACTIVE", "PAUSED", "MIGRATING"),
    }
    return Vm(
        server["id"],
        server["name"],
        host_name(server["OS-EXT-SRV-ATTR:host"]),
        Load(flavor["ram"], flavor["vcpus"]),
        running=server["OS-EXT-STS:power_state"] in ON,
        obstacle=next((reason for reason, holds in obstacles.items() if holds), ""),
        apart=group["id"] if group.get("policy") == "anti-affinity" else "",
        pinned=server["metadata"].get("balance", "").lower() in NO,
        together=together(server),
        allowed=host_groups.allowed(
            bound, server.get("tenant_id", ""), host_groups.named_in(flavor["extra_specs"])
        ),
    )


def pending(consul: Consul) -> dict[str, Pending]:
    """Return each host's pending updates as of its last check."""
    entries = consul.kv.list(UPDATES)
    return {e.key.removeprefix(UPDATES): Pending.model_validate_json(e.value) for e in entries}


def record(context: OperationContext, host: str, found: Pending) -> Pending:
    """Store a host's pending updates in Consul, and return them."""
    context.records.put(UPDATES + host, found.model_dump_json())
    return found


def release(context: OperationContext) -> dict[str, str]:
    """Return the task's argument for a release upgrade, if the operation is one."""
    return {"debian": target} if (target := context.request.params.get("debian")) else {}


class Check(Once):
    """Records the pending updates of the request's `hosts`, or the error if a check fails."""

    name = "check"
    title = "Look for updates on the hosts"
    timeout = 900.0

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        view, hosts = context.view(), context.request.params["hosts"]
        for host in filter(view.alive, hosts):
            start_task(context, host, TASK, refresh=True, seconds=self.timeout, **release(context))
        vms = layout(context)
        for host in hosts:
            found = {"error": f"{host} is down"}
            try:
                found = await_task(context, host, TASK, deadline) if view.alive(host) else found
            except INTERRUPTIONS:
                raise
            except BobError as error:
                found = {"error": str(error)}
            stuck = placement.stuck(vms, host)
            record(context, host, Pending.model_validate({**found, "stuck": stuck}))
        for gone in pending(context.consul).keys() - view.specs.keys():
            context.records.put(UPDATES + gone, None)
