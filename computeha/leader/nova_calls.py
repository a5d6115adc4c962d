"""Executes one host's evacuation plan: read Nova, decide, store the decision, then call Nova.

A new leader resumes from what is stored.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from typing import Protocol

from bob import logs
from bob.clients.http import Refused, Unreachable
from computeha.evacuation.facts import OF_SERVICE, Call, HostFacts, Next, Progress, Task, Try, Verb
from computeha.evacuation.plan import plan, plan_ahead
from computeha.model import Record, Stage, ending
from computeha.restart import restarter

PREFETCHED_SECONDS = 3.0  # an older VM list is read again
STARTS = (Verb.EVACUATE, Verb.RESTART)

TryKey = tuple[str, int, str, int, str, bool]
"""Identifies an order, a VM, and the state of its latest attempt."""


class Nova(restarter.Nova, Protocol):
    """The Nova calls that evacuation needs.

    Calls raise `bob.clients.http.Unreachable` (outcome unknown) or `Refused` (nothing was done).
    """

    def hosts(self) -> frozenset[str]:
        """Return the hosts whose nova-compute is registered."""

    def look(self, host: str) -> HostFacts:
        """Read a host's service, VMs and migration records."""

    def renew_token(self, within: float) -> None:
        """Log in, unless the token lasts for that many more seconds."""


@dataclass(frozen=True, slots=True)
class Prefetched:
    """A host's facts read from Nova during fencing, and the time of the response."""

    order: tuple[str, int]
    moment: float
    facts: HostFacts


class Evacuator:
    """Plans, records and executes the Nova calls for each host.

    `save` writes as the leader and `confirm` verifies leadership; both raise `LockLost` if it is
    lost. `now` is a monotonic clock.
    """

    def __init__(
        self,
        nova: Nova,
        save: Callable[[Progress], None],
        confirm: Callable[[], None],
        now: Callable[[], float],
    ) -> None:
        self._nova = nova
        self._save = save
        self._confirm = confirm
        self._now = now
        self._saved: dict[str, Progress] = {}
        self._first_seen: dict[str, dict[TryKey, float]] = {}
        self._prefetched: dict[str, Prefetched] = {}
        self.facts: dict[str, HostFacts] = {}
        """The latest facts from Nova, by host."""

    def step(self, stored: Progress | None, look: Callable[[], Task | None]) -> bool:
        """Execute the next calls for a host. Return True if more may be due immediately.

        `stored` may lag behind our own writes. `look` returns the current task, or None if we may
        not act, and is consulted again before each call. Raises `BobError`, after which the next
        step resumes.
        """
        task = look()
        if task is None:
            return False
        record = task.record
        if facts := self._take_prefetched(record):
            self._go_on(task, stored, facts, look, plan_ahead)
            return True
        self.facts[record.node] = facts = self._nova.look(record.node)
        if record.stage is Stage.FENCING:
            order = record.boot_id, record.number
            self._prefetched[record.node] = Prefetched(order, self._now(), facts)
            return False
        task = look()  # the leases must be newer than Nova's possibly slow response
        if task is None or task.record.stage is Stage.FENCING:
            return False
        return self._go_on(task, stored, facts, look, plan)

    def drop_notes(self, stored: Progress, running: Collection[str]) -> None:
        """Delete the notes on VMs that were left down, if they have left the host or run again."""
        progress = self._saved.get(stored.node, stored)
        down = {vm.id for vm in self._nova.look(stored.node).vms if ending(vm.id) not in running}
        left = {vm: note for vm, note in progress.left.items() if vm in down}
        if left != progress.left:
            self._keep(replace(progress, left=left))

    def _take_prefetched(self, record: Record) -> HostFacts | None:
        """Consume the prefetched facts if the host's evacuation has just begun."""
        found = self._prefetched.pop(record.node, None)
        if found is None or record.stage is not Stage.EVACUATING:
            return None
        fresh = self._now() - found.moment <= PREFETCHED_SECONDS
        return found.facts if fresh and found.order == (record.boot_id, record.number) else None

    def _go_on(
        self,
        task: Task,
        stored: Progress | None,
        facts: HostFacts,
        look: Callable[[], Task | None],
        planner: Callable[[Task, Progress, HostFacts, Mapping[str, float]], Next],
    ) -> bool:
        record = task.record
        progress = self._begun(record, stored, facts)
        chosen = planner(task, progress, facts, self._waited(progress))
        if chosen.progress != stored:
            self._keep(chosen.progress)
        self._saved[record.node] = chosen.progress
        known: HostFacts | None = facts
        latest: Task | None = task
        for call in chosen.calls:
            latest = look()
            if latest is None or latest.record != record or latest.proven != task.proven:
                return False
            vm = next((each for each in facts.vms if each.id == call.subject), None)
            if call.verb is Verb.EVACUATE and not (vm and latest.may_evacuate(vm)):
                return False
            if call.verb in STARTS and runs(call.subject, latest):
                return False
            self._ask(record.node, call)
            known = known.after(call) if known else None
        if chosen.calls and known is not None and latest is not None:  # saves a Nova poll
            self._go_on(latest, chosen.progress, known, look, planner)
        return bool(chosen.calls)

    def _begun(self, record: Record, stored: Progress | None, facts: HostFacts) -> Progress:
        """Return the progress of the current order.

        A new order inherits the VMs that await a restart and what is known about their moves.
        """
        known = [each for each in (self._saved.get(record.node), stored) if each]
        if found := next((each for each in known if each.is_for(record)), None):
            return found
        if not known:
            return Progress(record.node, record.number, boot_id=record.boot_id)
        before, here = known[0], {vm.id for vm in facts.vms}
        tries = {vm: replace(old, count=0) for vm, old in before.tries.items() if vm in here}
        return Progress(
            record.node, record.number, tries, restart=before.restart, boot_id=record.boot_id
        )

    def _keep(self, progress: Progress) -> None:
        self._save(progress)
        self._saved[progress.node] = progress
        self._waited(progress)

    def _ask(self, node: str, call: Call) -> None:
        self._note(node, call, call.tried)
        self._confirm()  # check leadership immediately before the irreversible call
        logs.get().info(
            "querying Nova", host=node, verb=call.verb, subject=call.detail or call.subject
        )
        try:
            self._nova.do(call)
        except Refused as error:
            if call.verb in OF_SERVICE:
                raise
            # A VM that cannot move must not block the others.
            logs.get().warning("Nova refused", host=node, verb=call.verb, reason=str(error))
            self._fail(node, call)
        except Unreachable as error:
            if not error.sent:
                self._fail(node, call)
            raise

    def _fail(self, node: str, call: Call) -> None:
        """Record that the call had no effect, so that its outcome is not awaited."""
        if call.tried is not None:
            self._note(node, call, replace(call.tried, failed=True))

    def _note(self, node: str, call: Call, tried: Try | None) -> None:
        if tried is not None:
            progress = self._saved[node]
            self._keep(replace(progress, tries={**progress.tries, call.subject: tried}))

    def _waited(self, progress: Progress) -> Mapping[str, float]:
        """Return, per VM, the seconds since we saw its attempt start, get a target, or fail."""
        now, before = self._now(), self._first_seen.get(progress.node, {})
        keys = {
            vm: (progress.boot_id, progress.number, vm, tried.count, tried.target, tried.failed)
            for vm, tried in progress.tries.items()
        }
        seen = {key: before.get(key, now) for key in keys.values()}
        self._first_seen[progress.node] = seen
        return {vm: now - seen[key] for vm, key in keys.items()}


def runs(vm: str, task: Task) -> bool:
    """Return whether any host reports running the VM."""
    return any(ending(vm) in lease.vms for lease in task.leases.values())
