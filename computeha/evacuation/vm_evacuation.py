"""One VM that has to start elsewhere: what we asked for, and where it may be by now. Pure.

Nova's records tell what it is about to do, the hosts themselves what they run. Both are needed: a
start may fail for Nova while the VM runs, and may wait in a queue while nobody runs it yet.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from computeha.evacuation.facts import HostFacts, Move, MoveState, Progress, Try, Vm, VmState
from computeha.model import UNSEEN, Lease, ending

ANSWER_SECONDS = 300.0  # a call without an answer may be carried out when a database is free again
AGAIN_SECONDS = 5.0  # before a VM that was refused is tried again, doubled each time
LONGEST_SECONDS = 300.0
STUCK_SECONDS = 600.0  # what is under way for longer never ends: its nova-compute hangs
ARRIVAL_SECONDS = 30.0  # libvirt ends what was arriving alive when its source is silent for so long
LATE_SECONDS = 8.0  # until then a lease may tell of what was before: 4 old, 3 late, 1 read
UNTAKEN_SECONDS = 60.0  # Nova sends VMs to a dead host for so long, where nobody takes them
BUSY_SECONDS = 300.0  # where every host lives, Nova is only slow: it has lost services, too
REFUSALS = 4
REPEATED = 2  # failures on one host, after which another one is tried
OPEN = (MoveState.UNDER_WAY, MoveState.DONE)


@dataclass(frozen=True, slots=True)
class Others:
    """The other hosts. `dead`: their VMs are proven dead. `leases`: of those that were heard just
    now. `home`: the VMs' own host is back, and takes those that find no other place. `silent`:
    those to which Nova may have sent a VM that nobody takes there."""

    dead: frozenset[str]
    leases: Mapping[str, Lease]
    home: bool = False
    silent: frozenset[str] = frozenset()

    def quiet(self, host: str) -> bool:
        """Nobody knows what runs there."""
        lease = self.leases.get(host)
        return host not in self.dead and (lease is None or UNSEEN in lease.vms)


@dataclass(frozen=True)
class VmEvacuation:
    """`moves` are the VM's own, the latest first. `waited`: seconds since we saw `tried` first,
    with its target."""

    vm: Vm
    tried: Try | None
    moves: tuple[Move, ...]
    waited: float
    others: Others

    @property
    def waits(self) -> bool:
        """It is on its way, or nobody knows yet whether it has arrived."""
        if self.is_under_way or (self.place != "" and self.waited < ARRIVAL_SECONDS):
            return True
        if self._has_failed and (not self._knows_it or self.waited < LATE_SECONDS):
            return True  # for Nova; its host tells soon whether it runs
        return self.unheard != "" and self.waited < STUCK_SECONDS

    @property
    def is_under_way(self) -> bool:
        """An evacuation may still come to something: a second one would wreck it, or run twice."""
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
        unsure = last is None or last.state is MoveState.OVER  # completed: not that it has moved
        return unsure and self.waited < ANSWER_SECONDS

    @property
    def place(self) -> str:
        """The host that says that it runs the VM; "" when none does."""
        name = ending(self.vm.id)
        return next((host for host, each in self.others.leases.items() if name in each.vms), "")

    @property
    def unheard(self) -> str:
        """A host where it may have arrived, and that nobody hears; "" without any."""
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
        """It may run on another host, or start there soon."""
        return self.waits or self.has_got_away or self.only_target != ""

    @property
    def has_got_away(self) -> bool:
        """Another host runs it, or may run it, and Nova does not know."""
        return self.place != "" or self.unheard != ""

    @property
    def only_target(self) -> str:
        """Where the VM has to go since its start there may still come to something; "" for
        anywhere. Nova does one thing after the other there, and starts no VM a second time."""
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
        """Why nothing more can be asked for, "" when it can."""
        if self.unheard:
            return f"it may be running on {self.unheard}, which sends no heartbeat"
        if self._taken and self.tried is not None and self.tried.count >= REFUSALS:
            return f"its start on {self._taken.target} is stuck"
        return ""

    @property
    def finds_no_place(self) -> bool:
        """It was asked to move and could not: the others are full, or may not have it."""
        return self.tried is not None and self.tried.count > 0 and not self._pending

    @property
    def was_refused(self) -> bool:
        """No host took it at least once; it may be asked for again by now."""
        repeated = self.tried is not None and self.tried.count > 1
        return repeated or (self.finds_no_place and not self.waits)

    @property
    def rests(self) -> bool:
        """It was refused a moment ago."""
        tried = self.tried
        if tried is None or tried.count == 0:
            return False
        return self.waited < min(AGAIN_SECONDS * 2.0 ** (tried.count - 1), LONGEST_SECONDS)

    def next_try(self) -> Try:
        """To be written down before Nova is asked."""
        tried = self.tried or Try(0, 0)
        if self._taken:
            return replace(tried, count=tried.count + 1, after=self._latest, failed=False)
        return Try(tried.count + 1, self._latest, self._over)

    def noted(self) -> Try:
        """The last try with what has become of it; one that is not in our books was asked for by
        others, or before an old backup was put back."""
        tried = self.tried or Try(1 if self._pending else 0, self._latest, self._over)
        if self._taken and tried.target != self._taken.target:
            tried = replace(tried, target=self._taken.target, life="")
        elif self._taken and not tried.life and self.waited >= LATE_SECONDS:
            lease = self.others.leases.get(self._taken.target)
            if lease is not None and UNSEEN not in lease.vms:
                tried = replace(tried, life=lease.compute)
        if self.place and self.waited >= STUCK_SECONDS:  # it has arrived; Nova will never note it
            tried = replace(tried, over=self._latest, target=self.place)
        return replace(tried, failed=tried.failed or self._has_failed)

    @property
    def _latest(self) -> int:
        return self.moves[0].id if self.moves else 0

    @property
    def _over(self) -> int:
        """No move up to this one can come to anything any more."""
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
        """The evacuation that was asked for last, if Nova has a record of it."""
        after = self.tried.after if self.tried else 0
        return next((move for move in self.moves if not move.live and move.id > after), None)

    @property
    def _pending(self) -> list[Move]:
        """Evacuations that may still come to something."""
        over = self.tried.over if self.tried else 0
        return [
            move
            for move in self.moves
            if not move.live and move.id > over and move.state in OPEN and not self._is_lost(move)
        ]

    @property
    def _taken(self) -> Move | None:
        """The one that a host is working on."""
        return next((move for move in self._pending if move.target), None)

    def _is_lost(self, move: Move) -> bool:
        """The host that took it has ended since, or its nova-compute."""
        if move.target in self.others.dead:
            return True
        tried, lease = self.tried, self.others.leases.get(move.target)
        if tried is None or lease is None or tried.target != move.target or not tried.life:
            return False
        return lease.compute != tried.life


def evacuations(
    progress: Progress, facts: HostFacts, waited: Mapping[str, float], others: Others
) -> Iterator[VmEvacuation]:
    """Those of all VMs of a host: running VMs first, the more important ones before others."""
    first = sorted(facts.vms, key=lambda vm: (vm.state is not VmState.ACTIVE, -vm.priority, vm.id))
    for vm in first:
        own = sorted((m for m in facts.moves if m.vm == vm.id), key=lambda move: -move.id)
        tried = progress.tries.get(vm.id)
        yield VmEvacuation(vm, tried, tuple(own), waited.get(vm.id, 0.0), others)
