"""The words that hosts, observers and the leader share. What is written to Consul is made of them.

Moments are seconds of the clock of whoever counts them (since boot, sleep included), unless they
are called `at`: those are Unix seconds, for people and for nothing that must be safe.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass, field

from bob.daemon.codec import added


class Link(enum.StrEnum):
    """A host on one network, as the leader judges it. Unknown triggers nothing."""

    UP = "up"
    DOWN = "down"
    UNKNOWN = "unknown"


class Own(enum.StrEnum):
    """One of its networks, as a host finds it itself."""

    WELL = "well"
    """Neighbours answer."""
    CUT = "cut"
    """The NIC is off or has no carrier: certain."""
    SILENT = "silent"
    """The NIC has carrier, and nobody answers."""
    UNSURE = "unsure"
    """It has not been found out yet."""


class Member(enum.StrEnum):
    """A host in a gossip pool, as one observer sees it."""

    ALIVE = "alive"
    FAILED = "failed"
    LEFT = "left"
    """It said goodbye: never a failure."""


class Phase(enum.StrEnum):
    """What a host may do. Every boot begins with `fencing`; only an order opens the host."""

    OPEN = "open"
    """nova-compute may run, and VMs with it."""
    FENCING = "fencing"
    """nova-compute and VMs are being killed."""
    FENCED = "fenced"
    """nova-compute is kept down, and no VM was found alive."""


class Isolation(enum.StrEnum):
    """What a host does when no server has heard it for as long as its lease lasts."""

    FENCE = "fence"
    """It kills its VMs: others may count on that, and start them elsewhere."""
    KEEP = "keep"
    """It leaves them alone: then time proves nothing, and only a BMC can help."""


@dataclass(frozen=True, slots=True)
class Times:
    """Seconds. A host that is not heard kills its VMs `lease` after it *sent* the last renewal
    that was answered, within `kill`; if it cannot show that they are dead it stops feeding its
    watchdog, which resets it `watchdog` later. The leader counts from when it *saw* that renewal,
    so it is always later:

        silence = lease + kill + watchdog + margin

    `margin` pays for clocks that differ, late reads and a process that gets no processor between
    looking at the clock and feeding. `inventory.model` refuses other times.
    """

    lease: float = 8.0
    kill: float = 5.0
    watchdog: float = 10.0
    margin: float = 5.0

    @property
    def silence(self) -> float:
        """After so many seconds without a renewal the VMs of a host with a watchdog are dead."""
        return self.lease + self.kill + self.watchdog + self.margin

    def shorter(self, other: Times) -> Times:
        """The stricter of both in every part: what a host goes by while it changes its times."""
        return Times(
            min(self.lease, other.lease),
            min(self.kill, other.kill),
            min(self.watchdog, other.watchdog),
            max(self.margin, other.margin),
        )


ENDING = 12  # digits: the part of a UUID that is random enough, in what is written each second
UNNAMED, UNSEEN = "", "?"


def ending(vm: str) -> str:
    """How the id of a VM stands in `Lease.vms`."""
    return vm[-ENDING:]


UPLINK_CUT = "cut"


@dataclass(frozen=True, slots=True)
class Lease:
    """What a host promises and says of itself with each renewal.

    `boot_id` begins with the time of the boot: of two boots of a host the later one is greater.
    `seq` rises within a boot. `number` is that of the order it obeyed last in this boot. `armed`: a
    watchdog resets the host unless it is fed. `softdog`: that one is a part of the host's kernel.

    `vms`: how the id of each VM with a process ends (see `ending`), some of them with `UNNAMED`,
    and with `UNSEEN` among them when the host cannot see all. `compute` is another one each time
    that nova-compute was started: what it was doing before is over. Both are of the same moment.

    `ceph_vms` are those of `vms` that can write to nothing but Ceph, and `ceph_addresses` all from
    which this host has reached it since its boot.

    `uplink` is the network whose NIC carries the guests, `UPLINK_CUT` while a NIC of their own has
    no link, and else empty. `crashed` has the ids of the VMs whose QEMU has crashed here.
    `faults` and `storage_ok` are as in `bob.daemon.host_faults`.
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
        """Its place among all leases of the host: the newest is the greatest."""
        return self.boot_id, self.seq


class Command(enum.StrEnum):
    """What an order wants of a host."""

    FENCE = "fence"
    OPEN = "open"


@dataclass(frozen=True, slots=True)
class Order:
    """From the leader to one host, for one boot of it. Numbers of a host only rise, so that an
    older order is known as such wherever it turns up; `epoch` tells which leader gave it.

    `restart`: when its VMs are dead the host starts anew, since Ceph refuses all that comes from
    this boot."""

    node: str
    boot_id: str
    number: int
    epoch: int
    wish: Command  # keeps its name: orders lie in Consul
    reason: str
    restart: bool = added(False)

    @property
    def place(self) -> tuple[str, int]:
        """Its place among all orders of the host: one for a later boot is above all before it."""
        return self.boot_id, self.number


@dataclass(frozen=True, slots=True)
class Sighting:
    """What one observer sees: its own networks, and all hosts on each of them."""

    observer: str
    seq: int
    own: Mapping[str, Own]
    members: Mapping[str, Mapping[str, Member]]


class Stage(enum.StrEnum):
    """How far the leader is with a host."""

    IN_SERVICE = "in service"
    MIGRATING = "migrating"
    """Its VMs move away alive, since they can."""
    FENCING = "fencing"
    """It was ordered to kill its VMs; nothing proves yet that they are dead."""
    EVACUATING = "evacuating"
    """They are dead, and start elsewhere."""
    FENCED = "fenced"
    """Nothing is left to do until the host is well again."""
    UNFENCING = "unfencing"
    """It is well: nova-compute starts, and Nova is told."""


@dataclass(frozen=True, slots=True)
class Record:
    """The leader's word on a host, written before anything is done about it.

    `number` and `boot_id` are those of the last order. `fences`: when it was lost (fenced, or
    emptied) within the last hour. `held` says why nothing goes on, "" when it does. `manual`: a
    person wanted it fenced, and a person has to open it. `switched_off`: its BMC was told to, so it
    has to be switched on again. `confirmed`: who has made sure in person that the host is dead.
    `unheard`: it leaves its VMs alone when nobody hears it, so only its BMC is told to fence it,
    and no order awaits its return. `again`: how often it was written only to keep a late write out.

    `blocked` are the addresses that Ceph was told to refuse, or is about to be: written down first,
    and kept until the host was started anew and they are off its list. `cut_off`: it is only shown
    that the VMs cannot write to Ceph, so they may still run, and the fence goes on.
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
    """Stands for a record that cannot be read: hands off, until the host is seen open, or a person
    opens it."""
    return Record(host, Stage.FENCED, manual=True, reason="its record cannot be read")
