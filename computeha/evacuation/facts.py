"""Data types for Nova's view of a host, the calls that change it, and our progress."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from bob.daemon.codec import added
from computeha.model import Lease, Phase, Record, Stage, ending


class VmState(enum.StrEnum):
    """Nova's `vm_state`, as far as it matters here; anything else is `other`."""

    ACTIVE = "active"
    STOPPED = "stopped"
    ERROR = "error"
    PAUSED = "paused"
    RESCUED = "rescued"
    RESIZED = "resized"
    OTHER = "other"


@dataclass(frozen=True, slots=True)
class Vm:
    """A VM that Nova has assigned to the host.

    `unfit`: why it cannot be evacuated, or "". VMs with a higher `priority` move first. `lock`: the
    reason for the lock that stops its owner from starting it, or "". `together`: its affinity
    group, or "". `stopping`: a user has asked to stop it, and its host has not done so yet.
    """

    id: str
    name: str
    state: VmState
    task: str = ""
    priority: int = 0
    unfit: str = ""
    lock: str = ""
    together: str = ""
    stopping: bool = False


@dataclass(frozen=True, slots=True)
class Instance:
    """A VM and its host. `stopped_by_user`: it is stopped, but not because Nova found it dead."""

    vm: Vm
    host: str
    opted_out: bool = False
    stopped_by_user: bool = False


class MoveState(enum.StrEnum):
    """The state of a Nova migration record."""

    UNDER_WAY = "under way"
    DONE = "done"
    """An evacuation whose source has not cleaned up yet."""
    OVER = "over"
    """Nova's `completed`, which does not imply that the VM has moved."""
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class Move:
    """Nova's record of a VM's migration off the host. Later records have greater ids."""

    id: int
    vm: str
    live: bool
    target: str
    state: MoveState


@dataclass(frozen=True, slots=True)
class Service:
    """The host's nova-compute service. `beat` changes with each heartbeat."""

    id: str
    host: str
    up: bool
    beat: str
    forced_down: bool
    enabled: bool
    reason: str = ""


@dataclass(frozen=True, slots=True)
class HostFacts:
    """Nova's view of one host. `service` is None if Nova does not know the host."""

    service: Service | None
    vms: tuple[Vm, ...] = ()
    moves: tuple[Move, ...] = ()

    def after(self, call: Call) -> HostFacts | None:
        """Predict the facts after a successful call, or return None if they must be reread."""
        if self.service is None:
            return None
        match call.verb:
            case Verb.FORCE_DOWN:
                changed = replace(self.service, forced_down=True, up=False)
            case Verb.FORCE_UP:
                changed = replace(self.service, forced_down=False)
            case Verb.DISABLE:
                changed = replace(self.service, enabled=False, reason=call.detail)
            case Verb.ENABLE:
                changed = replace(self.service, enabled=True)
            case _:
                return None
        return replace(self, service=changed)


class Verb(enum.StrEnum):
    """What Nova can be asked to do."""

    FORCE_DOWN = "force down"
    FORCE_UP = "lift the force-down"
    DISABLE = "disable"
    ENABLE = "enable"
    EVACUATE = "evacuate"
    MIGRATE = "migrate alive"
    RESET = "set to error"
    RESTART = "restart"
    FORGET = "forget"
    LOCK = "lock"
    UNLOCK = "unlock"


OF_SERVICE = (Verb.FORCE_DOWN, Verb.FORCE_UP, Verb.DISABLE, Verb.ENABLE)


@dataclass(frozen=True, slots=True)
class Call:
    """A request to Nova.

    `subject` is the id of the service or VM, and `target` the required destination, if any. `tried`
    must be stored before the call, so that the call is never made twice.
    """

    verb: Verb
    subject: str
    detail: str = ""
    target: str = ""
    tried: Try | None = None


@dataclass(frozen=True, slots=True)
class Try:
    """The latest attempt to move a VM.

    - `count`: the attempt's number; 0 if we did not request it.
    - `after`: the id of the latest migration record before the attempt.
    - `over`: no migration up to this id can still take effect.
    - `target`: the host that accepted the VM, as soon as Nova reports it.
    - `life`: that host's nova-compute instance (`Lease.compute`) shortly afterwards.
    - `failed`: Nova reports the attempt as failed.
    """

    count: int
    after: int
    over: int = 0
    target: str = ""
    life: str = ""
    failed: bool = False


@dataclass(frozen=True, slots=True)
class Progress:
    """The write-ahead record of the Nova calls for one order to a host.

    - `boot_id`, `number`: identify the order; a number may be reused after a reboot.
    - `unplaced`: every VM still to be evacuated has been rejected before.
    - `left`: the VMs that stay where they are, with the reasons.
    - `restart`: once `listed`, the VMs that must start with the host. Before that, those that were
      running when their evacuation or live migration was first requested.
    - `beat`: the service's last heartbeat when the VMs were listed.
    """

    node: str
    number: int = 0
    tries: Mapping[str, Try] = field(default_factory=dict)
    left: Mapping[str, str] = field(default_factory=dict)
    restart: tuple[str, ...] = ()
    listed: bool = False
    beat: str = ""
    done: bool = False
    unplaced: bool = added(False)
    said: str = ""
    boot_id: str = ""

    def is_for(self, record: Record) -> bool:
        """Return whether this progress belongs to the host's current order."""
        return (self.boot_id, self.number) == (record.boot_id, record.number)


@dataclass(frozen=True, slots=True)
class Next:
    """The progress to store, and the calls to make afterwards."""

    progress: Progress
    calls: tuple[Call, ...] = ()


@dataclass(frozen=True, slots=True)
class Task:
    """A host that needs work from Nova, and the evidence for planning that work.

    - `proven`: its VMs are currently proven dead.
    - `is_open`: nova-compute may run there.
    - `dead`: all hosts whose VMs are proven dead.
    - `leases`: the leases of all hosts with a recent heartbeat.
    - `is_back`: the host is healthy, and is unfenced as soon as no VM is moving off it.
    - `cut_off`: its VMs that can no longer write, dead or not (ids as in `model.ending`).
    - `silent`: hosts without a heartbeat that Nova may still consider up.
    - `ran`: all VMs that ran on it, once it is cut off from Ceph; otherwise None.
    """

    record: Record
    proven: bool
    is_open: bool
    dead: frozenset[str]
    leases: Mapping[str, Lease] = field(default_factory=dict)
    is_back: bool = False
    cut_off: frozenset[str] = frozenset()
    silent: frozenset[str] = frozenset()
    ran: frozenset[str] | None = None

    def may_evacuate(self, vm: Vm) -> bool:
        """Like `may_start`, but also allow a stopped VM with no process that could write."""
        stopped = vm.state is VmState.STOPPED and not vm.task
        idle = stopped and self.ran is not None and ending(vm.id) not in self.ran
        return idle or self.may_start(vm.id)

    def may_start(self, vm: str) -> bool:
        """Whether a VM of the host may start elsewhere.

        A host that is about to be unfenced has a new order, so no proof, but is still fenced.
        """
        own = self.leases.get(self.record.node)
        fenced = own is not None and own.phase is Phase.FENCED
        unfencing = self.record.stage is Stage.UNFENCING
        return self.proven or ending(vm) in self.cut_off or (unfencing and fenced)
