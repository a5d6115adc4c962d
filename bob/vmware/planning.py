"""Gathers both sides' facts for the report on an import."""

from __future__ import annotations

from collections.abc import Sequence

from bob.census import hosts, projects, vms
from bob.clients.openstack import COMPUTE, NETWORK, VOLUME, Client, Json
from bob.cloud import host_groups
from bob.diskimages.vcenter import Vcenter
from bob.services.nova import NovaReader
from bob.vmware import report, sense
from bob.vmware.items import Item
from bob.vmware.report import Choices, Destination, Verdict


def never_ran(server: Json) -> bool:
    """Return whether a VM is still being built, or failed before its first boot."""
    return server["status"] in ("BUILD", "ERROR") and not server["OS-SRV-USG:launched_at"]


def destination(api: Client, project: str) -> Destination:
    """Read what the cloud offers a project. Its unfinished imports do not count."""
    listed = api.listed(COMPUTE, "/servers/detail", "servers", all_tenants=1)
    own = [e for e in listed if e["tenant_id"] == project and report.ORIGIN in e["metadata"]]
    unfinished = {each["id"] for each in own if never_ran(each)}
    known = vms.Vms(vms.read(each) for each in listed if each["id"] not in unfinished)
    offered = hosts.read(api, NovaReader(api.login, token=api.token))
    allowed = host_groups.allowed(offered.host_groups, project, "")
    ports = api.listed(NETWORK, "/ports", "ports")
    return Destination(
        projects.launchable(api, project)["network"],
        {
            host: room
            for host, room in offered.free(known).items()
            if allowed is None or host in allowed
        },
        {each.name for each in known.ordered},
        {each["mac_address"] for each in ports if each["device_id"] in known.by_id},
        {each["metadata"][report.ORIGIN]: each["name"] for each in own if not never_ran(each)},
        VOLUME in api.service_types(),
    )


def verdicts(
    server: Vcenter,
    known: Sequence[Item],
    chosen: Sequence[Item],
    choices: Choices,
    cloud: Destination,
) -> list[Verdict]:
    """Report on the `chosen` VMs of the inventory `known`. Raises `BobError`."""
    report.check_count(len(chosen))
    guests = [sense.guest(server, each, known, choices.snapshot) for each in chosen]
    return list(report.judge(guests, choices, cloud))
