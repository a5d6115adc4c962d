"""What Nova knows of one host, the calls that change it, and what we have asked for so far."""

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
    """A VM that Nova places on the host. `unfit`: why it would not survive an evacuation, "" if it
    would. The higher its `priority`, the earlier it moves. `lock`: why its owner cannot start it,
    "" when he can."""

    id: str
    name: str
    state: VmState
    task: str = ""
    priority: int = 0
    unfit: str = ""
    lock: str = ""


@dataclass(frozen=True, slots=True)
class Instance:
    """A VM as Nova has it. `stopped_by_user`: it is stopped, and not because Nova found it dead."""

    vm: Vm
    host: str
    opted_out: bool = False
    stopped_by_user: bool = False


class MoveState(enum.StrEnum):
    """How far a migration record of Nova is."""

    UNDER_WAY = "under way"
    DONE = "done"
    """An evacuation whose source has not cleaned up yet."""
    OVER = "over"
    """Completed. Not: the VM has moved."""
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class Move:
    """A migration record of a VM away from the host. Of two moves the later has the greater id."""

    id: int
    vm: str
    live: bool
    target: str
    state: MoveState


@dataclass(frozen=True, slots=True)
class Service:
    """The nova-compute of the host. `beat` changes with each sign of life."""

    id: str
    host: str
    up: bool
    beat: str
    forced_down: bool
    enabled: bool
    reason: str = ""


@dataclass(frozen=True, slots=True)
class HostFacts:
    """`service` is None when Nova does not know the host."""

    service: Service | None
    vms: tuple[Vm, ...] = ()
    moves: tuple[Move, ...] = ()

    def after(self, call: Call) -> HostFacts | None:
        """The facts when Nova has carried a call out; None when one has to look again."""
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
    """`subject` is the id of the service or VM; `target` the only host where it may go, if any.
    `tried` has to be written down before the call: it must not be made twice."""

    verb: Verb
    subject: str
    detail: str = ""
    target: str = ""
    tried: Try | None = None


@dataclass(frozen=True, slots=True)
class Try:
    """The last time a VM was asked to move: which try it was (0: not by us), and the latest move
    before it. No move up to `over` can come to anything any more.

    `target`: the host that has taken it, as soon as Nova says so, and `life` its nova-compute a
    moment later (`Lease.compute`). `failed`: so Nova says.
    """

    count: int
    after: int
    over: int = 0
    target: str = ""
    life: str = ""
    failed: bool = False


@dataclass(frozen=True, slots=True)
class Progress:
    """What was asked of Nova for one order of a host, written before it is asked. `boot_id` and
    `number` are the order's: a host that was started anew may get the same number again.

    `unplaced`: all that are still to start elsewhere were refused before.
    `left` are VMs that stay where they are, and why. `restart` are those that have to start with
    the host, known once it is `listed`, and before that those that ran when they were asked to move
    first, also alive; `beat` is the service's last sign of life at that time.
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
        """Whether the host was given no other order since."""
        return (self.boot_id, self.number) == (record.boot_id, record.number)


@dataclass(frozen=True, slots=True)
class Next:
    """What to write, and what to ask for then."""

    progress: Progress
    calls: tuple[Call, ...] = ()


@dataclass(frozen=True, slots=True)
class Task:
    """A host that Nova has to do something for.

    `proven`: its VMs are dead at this moment. `is_open`: nova-compute may run there. `dead`: all
    hosts whose VMs are proven dead. `leases`: those of all hosts that were heard just now.
    `is_back`: the host is well, and is opened as soon as nothing moves away from it any more.
    `cut_off`: of its VMs, those that cannot write any more, whether they are dead or not (see
    `model.ending`). `silent`: hosts that are not heard, and of which Nova may not know it yet.
    `ran`: all VMs that ran on it, once it is cut off from Ceph; else None.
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
        """Like `may_start`; a stopped VM has no process that could write anywhere."""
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
