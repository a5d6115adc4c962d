"""Checks host capacity for new VMs, and turns OpenStack's errors into actionable ones."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from bob.cloud import host_groups
from bob.cloud.defaults import MEGABYTES, Cloud, Size, memory
from bob.cloud.failover import Demand, Load, stranded_after
from bob.cloud.host_groups import HostGroup
from bob.errors import BobError, DeadlinePassed, Permanent, Temporary, UsageError

RESOURCES = ("VCPU", "MEMORY_MB", "DISK_GB")
PRE_CEPH = "accepts no new VMs while it has some with local disks"
MORE = "Remove one (bob vm ls, bob vm rm), or add a host (bob add-node)."


@dataclass(frozen=True)
class Room:
    """A compute host's capacity: the largest VM it could ever run, and what is free now.

    `closed` is the reason it accepts no VMs, if any. `disk_used` totals its VMs' disks, in GB.
    """

    host: str
    largest: Size
    free: Size
    arch: str = ""
    closed: str = ""
    disk_used: int = 0


def look(cloud: Cloud) -> tuple[Room, ...]:
    """Return the capacity of every compute host, sorted by name."""
    hosts = {each.name: each for each in cloud.compute.hypervisors(details=True)}
    rooms = []
    for provider in cloud.placement.resource_providers():
        host = hosts.get(provider.name)
        if host is None:
            continue  # a shared storage provider
        inventories = cloud.placement.resource_provider_inventories(provider)
        units = {each.resource_class: each for each in inventories}
        if units and "VCPU" not in units:
            continue  # a bare-metal node
        used = cloud.placement.fetch_resource_provider_usages(provider).usages
        largest = [units[name].max_unit if name in units else 0 for name in RESOURCES]
        free = [_free(units[name], used.get(name, 0)) if name in units else 0 for name in RESOURCES]
        service = host.service_details or {}
        name = service.get("host") or provider.name
        sizes = Size(*largest), Size(*free)
        no_disk = "DISK_GB" in units and _free(units["DISK_GB"], 0) == 0
        closed = _closed(host) or (PRE_CEPH if no_disk else "")
        rooms.append(Room(name, *sizes, _arch(host.cpu_info), closed, used.get("DISK_GB", 0)))
    return tuple(sorted(rooms, key=lambda room: room.host))


def groups(cloud: Cloud) -> list[HostGroup]:
    """List the host groups. Only an admin may."""
    return host_groups.of_aggregates(cloud.compute.aggregates())


def within(
    rooms: Sequence[Room], known: Sequence[HostGroup], project: str, group: str
) -> Sequence[Room]:
    """Return the hosts for a project's VM in the host group `group`. Raises `UsageError`."""
    if group:
        host_groups.require(known, group)
    if (allowed := host_groups.allowed(known, project, group)) is None:
        return rooms
    if not (found := [each for each in rooms if each.host.partition(".")[0] in allowed]):
        cure = "See: bob host-group ls"
        raise UsageError("the host groups of the VM and its project allow no such host", cure=cure)
    return found


def _free(unit: Any, used: int) -> int:
    return int((unit.total - unit.reserved) * unit.allocation_ratio) - used


def _arch(cpu_info: Any) -> str:
    return str(cpu_info.get("arch", "")) if isinstance(cpu_info, Mapping) else ""


def _closed(host: Any) -> str:
    if host.state != "up":
        return "is down"
    if host.status != "enabled":
        reason = (host.service_details or {}).get("disabled_reason")
        return f"accepts no new VMs{f' ({reason})' if reason else ''}"
    return ""


def refuse(size: Size, rooms: Sequence[Room], arch: str = "") -> None:
    """Raise `Permanent` or `UsageError` if no host can fit the VM, with each host's reason."""
    if not rooms:
        raise Permanent("the cloud has no compute host", cure="See: bob doctor")
    if arch and not any(room.arch in (arch, "") for room in rooms):
        theirs = ", ".join(sorted({room.arch for room in rooms}))
        raise UsageError(
            f"the image is for {arch}, but the hosts are {theirs}",
            cure=f"Use an image for {theirs}.",
        )
    for part, option, say in _PARTS:
        most = max(rooms, key=lambda room: part(room.largest))
        if part(size) > part(most.largest):
            raise UsageError(
                f"no host is large enough: {say(part(size))} requested, and the largest, "
                f"{most.host}, has {say(part(most.largest))}",
                cure=f"Request less with {option}.",
            )
    reasons = {room.host: _against(size, room) for room in rooms}
    if all(reasons.values()):
        said = "; ".join(f"{host} {reason}" for host, reason in reasons.items())
        raise Permanent(f"no host has capacity for {size}: {said}", cure=MORE)


def refuse_shared_disk(disk: int, rooms: Sequence[Room]) -> None:
    """Raise `Permanent` if Ceph has less than `disk` GB left.

    Each host advertises all of Ceph's capacity, so that disk space never blocks an evacuation.
    """
    offered = max(room.free.disk + room.disk_used for room in rooms)
    left = offered - sum(room.disk_used for room in rooms)
    if disk > left:
        raise Permanent(
            f"Ceph has {max(left, 0)} GiB left for VMs, and {disk} GiB are requested",
            cure="Remove a VM, add disks, or overcommit: bob config set compute disk_ratio=N",
        )


def failover_warning(
    new: Sequence[Size],
    rooms: Sequence[Room],
    vms: Iterable[tuple[str, Size]],
    allowed: Iterable[frozenset[str] | None] = (),
) -> str:
    """Return a warning if adding `new` to `vms` leaves too little failover capacity, or "".

    `allowed` has the hosts that host groups allow each VM, first for `new` and then for `vms`.
    """
    bounds = iter(allowed)
    added = [Demand(*_load(size), next(bounds, None)) for size in new]
    free = {room.host: _load(room.free) for room in rooms if not room.closed}
    placed: dict[str, list[Demand]] = {}
    for host, size in vms:
        placed.setdefault(host, []).append(Demand(*_load(size), next(bounds, None)))
    hosts = " or ".join(stranded_after(added, free, placed))
    return f"if {hosts} fails, its VMs will not all fit on the other hosts" if hosts else ""


def _load(size: Size) -> Load:
    return Load(size.memory, size.cores)


_PARTS: tuple[tuple[Callable[[Size], int], str, Callable[[int], str]], ...] = (
    (lambda size: size.cores, "--cores", lambda number: f"{number} cores"),
    (lambda size: size.memory, "--memory", memory),
    (lambda size: size.disk, "--disk", lambda number: f"{number} GiB of disk"),
)


def _against(size: Size, room: Room) -> str:
    """Return why the host cannot take the VM now, or "" if it can."""
    if room.closed:
        return room.closed
    lacks = []
    if size.cores > room.free.cores:
        lacks.append(f"{max(room.free.cores, 0)} cores")
    if size.memory > room.free.memory:
        left = max(room.free.memory, 0)
        lacks.append(f"{left / MEGABYTES:.1f} GiB of memory")
    if size.disk > room.free.disk:
        lacks.append(f"{max(room.free.disk, 0)} GiB of disk")
    return f"has {' and '.join(lacks)} left" if lacks else ""


_WORDS = (
    (
        r"Policy doesn't allow|disallowed by policy|not authorized to complete",
        "this needs another role, an approval or more budget: {all}",
        "The web console says which, and takes requests for approval.",
    ),
    (
        r"ServiceUnavailable|ConnectFailure|MessagingTimeout|not have any supported versions",
        "an OpenStack service cannot reach another one",
        "Find out which with bob status, then run the command again.",
    ),
    (
        r"Quota exceeded for ([\w, ]+): Requested [\d, ]+, but already used ([\d, ]+) of ([\d, ]+)",
        "the project's quota for {0} is exceeded: {1} of {2} are used",
        "Remove a VM (bob vm rm), or raise the quota: bob project set --help",
    ),
    (
        r"[Qq]uota exceeded",
        "the project has reached a quota: {all}",
        "Remove what is not needed, or raise the quota: bob project set --help",
    ),
    (
        r"No more IP addresses|IpAddressGenerationFailure|no more (?:free )?ip",
        "all IP addresses for VMs are in use",
        "Remove a VM (bob vm ls), or extend free_addresses: bob apply -f cluster.yaml",
    ),
    (
        r"[Dd]isk is too small|FlavorDiskSmallerThan",
        "the image does not fit on the disk: {all}",
        "Request more with --disk.",
    ),
    (
        r"memory is too small|FlavorMemoryTooSmall",
        "the image needs more memory: {all}",
        "Request more with --memory.",
    ),
    (
        r"No valid host",
        "the scheduler found no valid host",
        "Check capacity, host groups, --apart and --pci. See: bob service logs nova",
    ),
    (
        r"PCI alias (\S+) is not defined",
        "there is no PCI alias {0}",
        "Define it: bob config set nova pci_devices=ALIAS=VENDOR:PRODUCT",
    ),
    (
        r"not supported for vTPM",
        "Nova cannot do that with a VM that has a TPM",
        "To move it, add --cold.",
    ),
    (
        r"Cannot '(?:os-)?(\w+)' instance \S+ while it is in \w+ (\w+)",
        "Nova refuses {0} while the VM is {1}",
        "See: bob vm ls",
    ),
    (
        r"(?s)Unexpected API Error.*<class '([\w.]+)'>",
        "Nova failed with {0}",
        "See: bob doctor; bob logs nova",
    ),
)


def in_words(said: str) -> BobError:
    """Translate an OpenStack error message into plain language, with a cure."""
    for pattern, words, cure in _WORDS:
        if found := re.search(pattern, said):
            return Permanent(words.format(*found.groups(), all=said), cure=cure)
    return Permanent(f"OpenStack reported: {said}", cure="See: bob doctor")


def failed_build(fault: Mapping[str, str] | None) -> BobError:
    """Explain why a new VM is in ERROR. Nova records no fault for an interrupted build."""
    if said := (fault or {}).get("message"):
        return in_words(said)
    return Permanent(
        "Nova recorded no fault, so nova-compute probably restarted during the build",
        cure="Try again. If it recurs, see: bob doctor; bob logs compute",
    )


def explain(error: Exception, user: str = "admin") -> BobError:
    """Convert an OpenStack client exception into a `BobError`."""
    from keystoneauth1 import exceptions as login
    from openstack import exceptions

    if isinstance(error, login.MissingAuthMethods):
        cure = "Create an API token in the web console, under Account, and use its clouds.yaml."
        return Permanent(f"{user} needs a second factor", cure=cure)
    if not user and isinstance(error, login.Unauthorized | login.NotFound):
        return Permanent("Keystone rejected the token", cure="It has expired or was revoked.")
    if isinstance(error, login.Unauthorized) and user != "admin":
        return Permanent(
            f"Keystone rejected the login of {user}",
            cure="Ask the operator for a new clouds.yaml: bob user password NAME",
        )
    if isinstance(error, login.Unauthorized):
        return Permanent(
            "Keystone rejected the admin password that this cluster has stored",
            cure="If it was changed in Keystone: bob user password admin",
        )
    if isinstance(error, login.EndpointNotFound | exceptions.EndpointNotFound):
        return UsageError("the cloud is not fully deployed yet", cure="Run: bob deploy cloud")
    if isinstance(error, login.ConnectFailure | login.RetriableConnectionFailure):
        return Temporary(f"OpenStack is not responding: {error}", cure="See: bob status")
    if isinstance(error, login.DiscoveryFailure):  # its own message wrongly blames the URL
        reason = error.__context__ or error
        return Temporary(f"Keystone is not responding: {reason}", cure="See: bob status")
    if isinstance(error, exceptions.ResourceTimeout):
        return DeadlinePassed(str(error), cure="See: bob doctor")
    status = getattr(error, "status_code", None) or getattr(error, "http_status", None)
    if status in (502, 503, 504):
        return Temporary("an OpenStack service is not responding", cure="See: bob status")
    if isinstance(error, login.HttpError) and error.response is not None:
        try:  # keystoneauth understands only Keystone's error bodies
            exceptions.raise_from_response(error.response)
        except exceptions.HttpException as parsed:
            error = parsed
    return in_words(str(getattr(error, "details", None) or error))
