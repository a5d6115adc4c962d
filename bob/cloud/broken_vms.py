"""Finds the VMs that are in ERROR, stuck in a task, on the wrong host or without network. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from bob.clients.openstack import Json
from bob.services.nova import Server
from computeha.evacuation.nova import host_name
from computeha.model import ending

STUCK_SECONDS = 3600.0
SETTLED_SECONDS = 30.0  # after a move, its source may still report the VM
LISTED = 10


def among(servers: Sequence[Server], now: float) -> list[Server]:
    """Return the broken VMs. One without a host is skipped: its owner saw the launch fail."""
    return [
        each
        for each in servers
        if each.host
        and (now - each.updated >= STUCK_SECONDS if each.task else each.state == "error")
    ]


def unbound(servers: Sequence[Server], ports: Sequence[Json]) -> list[Server]:
    """Return the running VMs with a port that is not bound to their host."""
    hosts = {
        (each.project, each.id): each.host
        for each in servers
        if each.state == "active" and not each.task
        if each.specs.get("resources:VCPU") != "0"  # else it is a bare-metal machine
    }
    found = {
        port["device_id"]
        for port in ports
        if (host := hosts.get((port["project_id"], port["device_id"])))
        and port["device_owner"].startswith("compute:")
        and (
            host_name(port["binding:host_id"]) != host
            or port["binding:vif_type"] == "binding_failed"
        )
    }
    return [each for each in servers if each.id in found]


def strays(
    servers: Sequence[Server], running: Mapping[str, Collection[str]]
) -> list[tuple[Server, str]]:
    """Return each VM without a task that runs on another host than Nova's, with that host."""
    idle = {ending(each.id): each for each in servers if not each.task}
    return [
        (idle[vm], host)
        for host, vms in sorted(running.items())
        for vm in sorted(vms)
        if vm in idle and idle[vm].host != host
    ]


def stray_findings(
    found: Sequence[tuple[Server, str]], running: Mapping[str, Collection[str]], now: float
) -> Iterator[tuple[str, str, str]]:
    """Yield (subject, problem, cure) for the result of `strays`."""
    for vm, host in [each for each in found if now - each[0].updated >= SETTLED_SECONDS][:LISTED]:
        restart = f"openstack server unlock {vm.id}; bob vm restart --hard {vm.id}"
        if ending(vm.id) in running.get(vm.host, ()):
            what = f"{vm.name} runs on both {vm.host} and {host}, which can corrupt its disks"
            stop = f"At once, on {host}: virsh destroy {vm.id}"
        else:
            what = f"{vm.name} runs on {host}, but Nova has it on {vm.host or 'no host'}"
            stop = f"On {host}: virsh shutdown {vm.id}"
        yield "VM host", what, f"{stop}. Once it is off there: {restart}"


def network_findings(servers: Sequence[Server]) -> Iterator[tuple[str, str, str]]:
    """Yield (subject, problem, cure) for the result of `unbound`."""
    for each in servers:
        what = f"{each.name} has a port that is not bound to {each.host}, and passes no traffic"
        yield "VM network", what, f"bob vm restart --hard {each.id}"


def findings(servers: Sequence[Server], now: float) -> Iterator[tuple[str, str, str]]:
    """Yield (subject, problem, cure) for the broken VMs."""
    broken = among(servers, now)
    for each in broken[:LISTED]:
        if each.task:
            what = f"has been in the task state {each.task} for over an hour"
            cure = f"See: openstack server event list {each.id}, and nova-compute's log there."
        else:
            what = "is in ERROR"
            cure = f"See why: openstack server show {each.id}. Then hard-reboot or delete it."
        yield "VM state", f"{each.name} on {each.host} {what}", cure
    if len(broken) > LISTED:
        what = f"{len(broken) - LISTED} more VMs are in ERROR or stuck"
        yield "VM state", what, "See: openstack server list --all-projects --long"
