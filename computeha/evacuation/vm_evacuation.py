"""The evacuation state of one VM: what we requested, and where it may be running. Pure.

Nova's records show what is about to happen, and the hosts' leases show what is running. Both are
needed: Nova may report a start as failed although the VM runs, and a start may be queued while no
host runs the VM yet.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from computeha.evacuation.facts import HostFacts, Move, MoveState, Progress, Try, Vm, VmState
from computeha.model import UNSEEN, Lease, ending

ANSWER_SECONDS = 300.0  # an unanswered call may still execute once a database unblocks
AGAIN_SECONDS = 5.0  # retry delay for a rejected VM; doubles each time
LONGEST_SECONDS = 300.0
STUCK_SECONDS = 600.0  # a longer evacuation never finishes: its nova-compute is hung
ARRIVAL_SECONDS = 30.0  # libvirt aborts an incoming live migration whose source is silent this long
LATE_SECONDS = 8.0  # maximum staleness of a lease: 4 s data age, 3 s late, 1 s to read
UNTAKEN_SECONDS = 60.0  # how long Nova keeps scheduling VMs onto a dead host
BUSY_SECONDS = 300.0  # if all hosts are alive, Nova is merely slow, having lost services too
REFUSALS = 4
REPEATED = 2  # failures on one host, after which another one is tried
OPEN = (MoveState.UNDER_WAY, MoveState.DONE)


@dataclass(frozen=True, slots=True)
class Others:
    """The state of the other hosts.

    - `dead`: hosts whose VMs are proven dead.
    - `leases`: the leases of hosts with a recent heartbeat.
    - `home`: the VMs' own host is back, and takes those that fit nowhere else.
    - `silent`: unresponsive hosts to which Nova may still have sent a VM.
    """

    dead: frozenset[str]
    leases: Mapping[str, Lease]
    home: bool = False
    silent: frozenset[str] = frozenset()

    def quiet(self, host: str) -> bool:
        """Return whether it is unknown which VMs run on the host."""
        lease = self.leases.get(host)
        return host not in self.dead and (lease is None or UNSEEN in lease.vms)


@dataclass(frozen=True)
class VmEvacuation:
    """One VM's evacuation state.

    `moves` are its migration records, newest first. `waited` is the number of seconds since we
    first saw `tried` with its current target.
    """

    vm: Vm
    tried: Try | None
    moves: tuple[Move, ...]
    waited: float
    others: Others

    @property
    def waits(self) -> bool:
        """Whether the VM is in transit, or its arrival is still uncertain."""
        if self.is_under_way or (self.place != "" and self.waited < ARRIVAL_SECONDS):
            return True
        if self._has_failed and (not self._knows_it or self.waited < LATE_SECONDS):
            return True  # failed according to Nova; the target soon reports if it runs
        return self.unheard != "" and self.waited < STUCK_SECONDS

    @property
    def is_under_way(self) -> bool:
        """Whether an evacuation may still take effect.

        A second one would then break the first, or make the VM run twice.
        """
        if self._taken:
            return self.waited < STUCK_SECONDS
        if self._pending:
            all_live = not self.others.silent and all(
                lease.compute for lease in self.others.leases.values()
            )
            return self.waited < (BUSY_SECONDS if all_live else UNTAKEN_SECONDS)
        last = self._last
        if self.tried is None or self.tried.count == 0 or self.tried.failed:
            return False
        unsure = last is None or last.state is MoveState.OVER  # completed does not imply moved
        return unsure and self.waited < ANSWER_SECONDS

    @property
    def place(self) -> str:
        """The host that reports running the VM, or "" if none does."""
        name = ending(self.vm.id)
        return next((host for host, each in self.others.leases.items() if name in each.vms), "")

    @property
    def unheard(self) -> str:
        """A destination where the VM may have arrived and whose VMs are unknown, or ""."""
        for move in self.moves:
            if move.state is MoveState.OVER:
                break
            tried = self.tried
            may = tried is not None and (move.id > tried.over or move.target == tried.target)
            if (
                (may or move.state is MoveState.UNDER_WAY)
                and move.target
                and self.others.quiet(move.target)
            ):
                return move.target
        return ""

    @property
    def may_be_away(self) -> bool:
        """Whether the VM may be running, or about to start, on another host."""
        return self.waits or self.has_got_away or self.only_target != ""

    @property
    def has_got_away(self) -> bool:
        """Whether another host runs or may run the VM without Nova's knowledge."""
        return self.place != "" or self.unheard != ""

    @property
    def only_target(self) -> str:
        """The host that a retry must use because a start there may still succeed, or "".

        Nova serializes the requests on that host, and does not start a VM twice there.
        """
        return self._taken.target if self._taken else ""

    @property
    def other_target(self) -> str:
        """Another host, if the last evacuation failed on a host where one failed before; else "".

        Nova's scheduler would keep choosing the failing host. It validates the host that we name;
        if it rejects that one, the next try names none.
        """
        last = self._last
        failed = [m.target for m in self.moves if not m.live and m.state is MoveState.FAILED]
        if not (self.tried and last and self._has_failed and last.target):
            return ""
        hosts = sorted(
            host
            for host, lease in self.others.leases.items()
            if lease.compute and host != last.target and host not in self.others.dead
        )
        if not hosts or failed.count(last.target) < REPEATED:
            return ""
        return hosts[self.tried.count // 2 % len(hosts)]  # every second try names a host

    @property
    def hangs(self) -> str:
        """Why no further attempt is possible, or "" if one is."""
        if self.unheard:
            return f"it may be running on {self.unheard}, which sends no heartbeat"
        if self._taken and self.tried is not None and self.tried.count >= REFUSALS:
            return f"its start on {self._taken.target} is stuck"
        return ""

    @property
    def finds_no_place(self) -> bool:
        """Whether an attempt has failed because the other hosts are full or ineligible."""
        return self.tried is not None and self.tried.count > 0 and not self._pending

    @property
    def was_refused(self) -> bool:
        """Whether at least one attempt found no host. A retry may already be running."""
        repeated = self.tried is not None and self.tried.count > 1
        return repeated or (self.finds_no_place and not self.waits)

    @property
    def rests(self) -> bool:
        """Whether the back-off after the last attempt is still running."""
        tried = self.tried
        if tried is None or tried.count == 0:
            return False
        doublings = min(tried.count - 1, 16)  # retries never end, and a float would overflow
        return self.waited < min(AGAIN_SECONDS * 2.0**doublings, LONGEST_SECONDS)

    def next_try(self) -> Try:
        """Return the next attempt's record, which must be stored before calling Nova."""
        tried = self.tried or Try(0, 0)
        if self._taken:
            return replace(tried, count=tried.count + 1, after=self._latest, failed=False)
        return Try(tried.count + 1, self._latest, self._over)

    def noted(self) -> Try:
        """Return the latest attempt, updated with its outcome.

        An evacuation missing from our records was requested externally, or before an old backup was
        restored.
        """
        tried = self.tried or Try(1 if self._pending else 0, self._latest, self._over)
        if self._taken and tried.target != self._taken.target:
            tried = replace(tried, target=self._taken.target, life="")
        elif self._taken and not tried.life and self.waited >= LATE_SECONDS:
            lease = self.others.leases.get(self._taken.target)
            if lease is not None and UNSEEN not in lease.vms:
                tried = replace(tried, life=lease.compute)
        if self.place and self.waited >= STUCK_SECONDS:  # arrived, but Nova will never record it
            tried = replace(tried, over=self._latest, target=self.place)
        return replace(tried, failed=tried.failed or self._has_failed)

    @property
    def _latest(self) -> int:
        return self.moves[0].id if self.moves else 0

    @property
    def _over(self) -> int:
        """The highest migration id up to which none can still take effect."""
        return min((move.id for move in self._pending), default=self._latest + 1) - 1

    @property
    def _has_failed(self) -> bool:
        return (
            self.tried is not None
            and self._last is not None
            and (self._last.state is MoveState.FAILED)
        )

    @property
    def _knows_it(self) -> bool:
        return self.tried is not None and self.tried.failed

    @property
    def _last(self) -> Move | None:
        """The most recently requested evacuation, if Nova has a record of it."""
        after = self.tried.after if self.tried else 0
        return next((move for move in self.moves if not move.live and move.id > after), None)

    @property
    def _pending(self) -> list[Move]:
        """The evacuations that may still take effect."""
        over = self.tried.over if self.tried else 0
        return [
            move
            for move in self.moves
            if not move.live and move.id > over and move.state in OPEN and not self._is_lost(move)
        ]

    @property
    def _taken(self) -> Move | None:
        """The pending evacuation that a destination host has accepted."""
        return next((move for move in self._pending if move.target), None)

    def _is_lost(self, move: Move) -> bool:
        """Return whether the destination or its nova-compute has died since accepting it."""
        if move.target in self.others.dead:
            return True
        tried, lease = self.tried, self.others.leases.get(move.target)
        if tried is None or lease is None or tried.target != move.target or not tried.life:
            return False
        return lease.compute != tried.life


def evacuations(
    progress: Progress, facts: HostFacts, waited: Mapping[str, float], others: Others
) -> Iterator[VmEvacuation]:
    """Yield the evacuation state of each of a host's VMs: running first, then by priority."""
    first = sorted(facts.vms, key=lambda vm: (vm.state is not VmState.ACTIVE, -vm.priority, vm.id))
    for vm in first:
        own = sorted((m for m in facts.moves if m.vm == vm.id), key=lambda move: -move.id)
        tried = progress.tries.get(vm.id)
        yield VmEvacuation(vm, tried, tuple(own), waited.get(vm.id, 0.0), others)
