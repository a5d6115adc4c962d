"""The data types that hosts, observers and the leader exchange through Consul.

Times are seconds on the local clock of the node that measures them (since boot, including suspend).
Those named `at` are Unix time, for display, and must not be relied on for safety.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass, field

from bob.daemon.codec import added


class Link(enum.StrEnum):
    """The leader's verdict on a host's link to one network. Unknown triggers nothing."""

    UP = "up"
    DOWN = "down"
    UNKNOWN = "unknown"


class Own(enum.StrEnum):
    """A host's own assessment of one of its networks."""

    WELL = "well"
    """Neighbours respond."""
    CUT = "cut"
    """The NIC is down or has no carrier, so the failure is certain."""
    SILENT = "silent"
    """The NIC has carrier, but no neighbour responds."""
    UNSURE = "unsure"
    """Not determined yet."""


class Member(enum.StrEnum):
    """A host in a gossip pool, as one observer sees it."""

    ALIVE = "alive"
    FAILED = "failed"
    LEFT = "left"
    """The host left gracefully, which never counts as a failure."""


class Phase(enum.StrEnum):
    """A host's local fencing state. Every boot starts in `fencing`; only an order opens it."""

    OPEN = "open"
    """nova-compute may run, and VMs with it."""
    FENCING = "fencing"
    """nova-compute and VMs are being killed."""
    FENCED = "fenced"
    """nova-compute is kept down, and no VM was found alive."""


class Isolation(enum.StrEnum):
    """What a host does when its lease expires without contact to any server."""

    FENCE = "fence"
    """Kill the VMs. The leader may rely on that and start them elsewhere."""
    KEEP = "keep"
    """Keep the VMs running. Elapsed time then proves nothing, so another proof is needed."""


@dataclass(frozen=True, slots=True)
class Times:
    """The self-fencing timeouts, in seconds.

    An isolated host starts killing its VMs `lease` after it *sent* the last acknowledged renewal,
    and has `kill` to finish. If it cannot verify that they are dead, it stops feeding its watchdog,
    which resets it `watchdog` later. The leader counts from when it *saw* that renewal, so its
    deadline is always later:
        silence = lease + kill + watchdog + margin

    `margin` covers clock drift, late reads, and a process being starved of CPU between reading the
    clock and feeding the watchdog. `inventory.model` rejects unsafe values.
    """

    lease: float = 8.0
    kill: float = 5.0
    watchdog: float = 10.0
    margin: float = 5.0

    @property
    def silence(self) -> float:
        """The seconds without a renewal after which a watchdog-armed host's VMs are dead."""
        return self.lease + self.kill + self.watchdog + self.margin

    @property
    def grace(self) -> float:
        """The seconds by which a host may delay self-fencing while its Consul agent restarts.

        Watchdog feeding ends as early as ever, so `silence` still holds. The kill starts before
        feeding ends, and still has `kill` seconds before the reset.
        """
        return min(self.kill, self.watchdog / 2)

    def shorter(self, other: Times) -> Times:
        """Return the stricter of each value, for a host whose timeouts are being changed."""
        return Times(
            min(self.lease, other.lease),
            min(self.kill, other.kill),
            min(self.watchdog, other.watchdog),
            max(self.margin, other.margin),
        )


ENDING = 12  # digits of a UUID: random enough, yet short enough to write every second
UNNAMED, UNSEEN = "", "?"


def ending(vm: str) -> str:
    """Return the id suffix that represents a VM in `Lease.vms`."""
    return vm[-ENDING:]


UPLINK_CUT = "cut"


@dataclass(frozen=True, slots=True)
class Lease:
    """A host's heartbeat: its self-fencing promise and its current state.

    - `boot_id`: starts with the boot time, so a later boot of a host compares greater.
    - `seq`: increases within a boot.
    - `number`: the last order obeyed in this boot.
    - `armed`: a watchdog resets the host unless fed. `softdog`: it runs in the host's kernel.
    - `vms`: the id suffix (see `ending`) of each VM that has a process, or `UNNAMED` if it has no
      known id. Includes `UNSEEN` if the list may be incomplete.
    - `compute`: changes whenever nova-compute starts, meaning that its earlier work has ended.
      Sampled at the same moment as `vms`.
    - `ceph_vms`: those of `vms` that can write only to Ceph.
    - `ceph_addresses`: every address from which the host has reached Ceph since boot.
    - `uplink`: the network whose NIC carries guest traffic, `UPLINK_CUT` while a dedicated guest
      NIC has no link, and otherwise empty.
    - `crashed`: the ids of the VMs whose QEMU has crashed here.
    - `faults`, `storage_ok`: as in `bob.daemon.host_faults`.
    """

    node: str
    boot_id: str
    seq: int
    phase: Phase
    number: int
    times: Times
    armed: bool
    isolation: Isolation
    links: Mapping[str, Own] = field(default_factory=dict)
    vms: tuple[str, ...] = ()
    compute: str = ""
    bmc_guid: str = ""
    ceph_vms: tuple[str, ...] = added(())
    ceph_addresses: tuple[str, ...] = added(())
    softdog: bool = added(False)
    uplink: str = added("")
    crashed: tuple[str, ...] = added(())
    faults: tuple[str, ...] = added(())
    storage_ok: bool = added(False)

    @property
    def running(self) -> int:
        """How many VMs are known to run."""
        return sum(each != UNSEEN for each in self.vms)

    @property
    def place(self) -> tuple[str, int]:
        """The sort key among a host's leases; the newest is the greatest."""
        return self.boot_id, self.seq


class Command(enum.StrEnum):
    """What an order instructs a host to do."""

    FENCE = "fence"
    OPEN = "open"


@dataclass(frozen=True, slots=True)
class Order:
    """A command from the leader to one host, valid for one boot.

    A host's order numbers only increase, so a stale order is recognised wherever it appears.
    `epoch` identifies the leader that gave it. `restart`: reboot once the VMs are dead, because
    Ceph rejects all clients from this boot.
    """

    node: str
    boot_id: str
    number: int
    epoch: int
    wish: Command  # do not rename: orders are persisted in Consul
    reason: str
    restart: bool = added(False)

    @property
    def place(self) -> tuple[str, int]:
        """The sort key among a host's orders; a later boot outranks all earlier ones."""
        return self.boot_id, self.number


@dataclass(frozen=True, slots=True)
class Sighting:
    """What one observer sees: its own networks, and all hosts on each of them."""

    observer: str
    seq: int
    own: Mapping[str, Own]
    members: Mapping[str, Mapping[str, Member]]


class Stage(enum.StrEnum):
    """A host's stage in the leader's state machine."""

    IN_SERVICE = "in service"
    MIGRATING = "migrating"
    """The host's VMs are being live-migrated."""
    FENCING = "fencing"
    """The host was ordered to kill its VMs, but there is no proof yet that they are dead."""
    EVACUATING = "evacuating"
    """The VMs are dead or cut off from Ceph, and are being started elsewhere."""
    FENCED = "fenced"
    """Nothing is left to do until the host is healthy again."""
    UNFENCING = "unfencing"
    """The host is healthy: nova-compute starts and is enabled in Nova."""


@dataclass(frozen=True, slots=True)
class Record:
    """The leader's decision about a host, stored before it is acted on.

    - `number`, `boot_id`: identify the latest order.
    - `fences`: when the host was fenced or drained within the last hour.
    - `held`: why progress is blocked, or "".
    - `manual`: an operator fenced the host, so an operator must unfence it.
    - `switched_off`: its BMC was told to power it off, so it must be powered on again.
    - `confirmed`: the operator who verified that the host is dead.
    - `unheard`: the host is unreachable and keeps its VMs running when isolated, so it is fenced
      only through its BMC, and no order awaits its return.
    - `again`: how often the record was rewritten solely to invalidate a delayed write.
    - `blocked`: the addresses that are, or are about to be, blocklisted in Ceph. Stored first, and
      kept until the host has rebooted and they are off the blocklist.
    - `cut_off`: the only proof is that the VMs cannot write to Ceph. They may still be running, so
      fencing continues.
    """

    node: str
    stage: Stage = Stage.IN_SERVICE
    number: int = 0
    boot_id: str = ""
    epoch: int = 0
    reason: str = ""
    proof: str = ""
    held: str = ""
    at: float = 0.0
    fences: tuple[float, ...] = ()
    manual: bool = False
    switched_off: bool = False
    confirmed: str = ""
    unheard: bool = False
    again: int = 0
    blocked: tuple[str, ...] = added(())
    cut_off: bool = added(False)


def unknown_record(host: str) -> Record:
    """Return a placeholder for an unreadable record.

    The host is left alone until it is seen to be open, or an operator unfences it.
    """
    return Record(host, Stage.FENCED, manual=True, reason="its record cannot be read")
