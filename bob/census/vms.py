"""A cache of all VMs, kept current with Nova's `changes-since` filter."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from sys import intern

from bob.clients.openstack import COMPUTE, Client, Json, Page, Query, pages
from bob.cloud import host_groups
from bob.cloud.failover import Load
from bob.durations import iso
from bob.errors import Temporary
from bob.vms import machines
from bob.vms.guest_ssh import USER
from computeha.evacuation import facts, nova

STATES = {"ACTIVE": "running", "BUILD": "building", "SHUTOFF": "stopped", "ERROR": "failed"}
GONE = ("DELETED", "SOFT_DELETED")
OVERLAP_SECONDS = 5.0  # allows for clock skew and for transactions that commit late
RELIST_SECONDS, RELIST_SECONDS_PER_VM = 60.0, 0.2
REPEAT_SECONDS = 20.0
PAGE = 200


@dataclass(frozen=True, slots=True)
class Vm:
    """A summary of a Nova server.

    `project` is an id, `memory` is in MiB and `disk` in GB. `ha` assumes shared disks.
    """

    id: str
    name: str
    project: str
    host: str
    state: str
    address: str
    image: str
    user: str
    cores: int
    memory: int
    disk: int
    fault: str
    from_volume: bool
    backed_up: bool
    obstacle: str
    """Why the VM cannot be live-migrated or evacuated to an arbitrary host, e.g. a PCI device."""
    ha: facts.Vm
    tags: tuple[str, ...] = ()
    notes: str = ""
    host_group: str = ""

    @property
    def load(self) -> Load:
        """The memory and cores that the VM occupies on its host."""
        return Load(self.memory, self.cores)


def read(server: Json) -> Vm:
    """Convert Nova's server document to a `Vm`, without I/O."""
    flavor, metadata = server["flavor"], server["metadata"]
    addresses = [each for network in server["addresses"].values() for each in network]
    pci = any("pci_passthrough" in each for each in flavor.get("extra_specs") or ())
    user = metadata.get(machines.USER, "")  # set by its owner, and shown in a command to copy
    return Vm(
        server["id"],
        server["name"],
        intern(server["tenant_id"]),
        intern(nova.host_name(server["OS-EXT-SRV-ATTR:host"])),
        STATES.get(server["status"]) or server["status"].lower().replace("_", " "),
        machines.address_of(addresses, metadata),
        intern(metadata.get(machines.IMAGE, "")),
        intern(user if USER.fullmatch(user) else ""),
        flavor["vcpus"],
        flavor["ram"],
        flavor["disk"],
        server.get("fault", {}).get("message", ""),
        from_volume=not (server["image"] or flavor["ephemeral"]),
        backed_up=metadata.get("backup", "").lower() not in nova.NO,
        obstacle="it needs a PCI device" if pci else "",
        ha=nova.read_vm(server, shared_disks=True),
        tags=tuple(sorted(server.get("tags") or ())),
        notes=server.get("description") or "",
        host_group=host_groups.named_in(flavor.get("extra_specs")),
    )


class Vms:
    """A point-in-time view of all VMs."""

    def __init__(self, vms: Iterable[Vm] = ()) -> None:
        self.by_id: Mapping[str, Vm] = {each.id: each for each in vms}

    @cached_property
    def ordered(self) -> list[Vm]:
        """The VMs, sorted by name."""
        return sorted(self.by_id.values(), key=lambda each: (machines.natural(each.name), each.id))

    @cached_property
    def by_host(self) -> Mapping[str, list[Vm]]:
        """The VMs of each host, sorted by name."""
        found = defaultdict(list)
        for each in self.ordered:
            found[each.host].append(each)
        return dict(found)


@dataclass
class _Listing:
    """A full listing in progress. `unseen` holds the known VMs that no page has included yet."""

    pages: Iterator[tuple[list[Json], bool]]
    unseen: set[str]


class Tracker:
    """Tracks all VMs by polling Nova for changes.

    Nova does not count a new floating IP as a change, so all VMs are also relisted periodically.
    Relisting fetches one page per read, so that changes keep arriving in a large cloud.
    """

    def __init__(self) -> None:
        self._vms = Vms()
        self._since: float | None = None
        self._listed = float("-inf")
        self._listing: _Listing | None = None
        self._repeat: tuple[float, float] | None = None  # (due time, `changes-since` time)

    def read(self, api: Client, *, changed: bool = False) -> Vms:
        """Return the current VMs; the previous object if nothing has changed.

        With `changed`, relist all VMs early if that is cheap.
        """
        began, known = time.time(), self._vms.by_id
        # An error aborts the listing.
        found, listing, self._listing = dict(known), self._listing, None
        pause = max(0 if changed else RELIST_SECONDS, RELIST_SECONDS_PER_VM * len(known))
        is_new = listing is None and time.monotonic() - self._listed >= pause
        if is_new:
            listing = _Listing(_pages(api, {}), set(known))
        if listing and _advance(api, listing, found, to_the_end=self._since is None):
            listing, self._listed = None, time.monotonic()
        if self._since is not None and (listing or not is_new):
            self._poll(api, self._since, found, repeat=changed)
        self._since, self._listing = began - OVERLAP_SECONDS, listing
        if found != known:
            self._vms = Vms(found.values())
        return self._vms

    def _poll(self, api: Client, since: float, found: dict[str, Vm], *, repeat: bool) -> None:
        """Apply changes to `found`, and reread them later to catch a new VM's floating IP."""
        earliest = since
        if self._repeat and (repeat or time.monotonic() >= self._repeat[0]):
            earliest = self._repeat[1]
        before = dict(found)
        moment = iso(earliest)
        for servers, _ in _pages(api, {"changes-since": moment}):
            _apply(servers, found)
        if self._repeat and time.monotonic() >= self._repeat[0]:
            self._repeat = None
        if found != before and self._repeat is None:
            self._repeat = time.monotonic() + REPEAT_SECONDS, since


def _apply(servers: Iterable[Json], found: dict[str, Vm]) -> None:
    for server in servers:
        if server["status"] in GONE:
            found.pop(server["id"], None)
        else:
            found[server["id"]] = read(server)


def _advance(api: Client, listing: _Listing, found: dict[str, Vm], *, to_the_end: bool) -> bool:
    """Apply the next page, or all pages, and return whether the listing is complete.

    On completion, drop the VMs that were on no page.
    """
    for servers, more in listing.pages:
        _apply(servers, found)
        listing.unseen -= {server["id"] for server in servers}
        if more and not to_the_end:
            return False
    if vanished := listing.unseen & found.keys():
        # If Nova's database is down, the listing is silently empty, but this request fails.
        answer = api.ask(COMPUTE, "GET", f"/servers/{min(vanished)}", accept=(404,))
        if answer and answer["server"]["status"] not in GONE:
            raise Temporary("Nova's list of VMs is incomplete")
    for ident in vanished:
        del found[ident]
    return True


def _pages(api: Client, query: Query) -> Iterator[Page]:
    """List VMs page by page. Holding 10,000 of them at once would take 100 MB."""
    first = {**query, "all_tenants": 1, "limit": PAGE}
    return pages(lambda q: api.ask(COMPUTE, "GET", "/servers/detail", query=q), "servers", first)
