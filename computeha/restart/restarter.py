"""Restarts crashed VMs: observe, decide, save the record, then call Nova."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from math import inf
from typing import Protocol

from bob import logs
from bob.clients.http import Refused
from computeha.evacuation.facts import Call, Instance, Verb
from computeha.restart.decide import decide, observe, wants_move
from computeha.restart.facts import Crash, Hosts, Recovery

# The Nova poll interval for one VM is a fraction of the crash's age, within these limits.
FIRST_POLL_SECONDS, LAST_POLL_SECONDS, POLL_SHARE = 2.0, 60.0, 0.05


class Nova(Protocol):
    """The Nova calls that restarts need.

    Calls raise `bob.clients.http.Unreachable` (outcome unknown) or `Refused` (nothing was done).
    """

    def instance(self, vm: str) -> Instance | None:
        """Look up a VM, or return None if it does not exist."""

    def do(self, call: Call) -> None:
        """Execute a call."""


class Store(Protocol):
    """Storage for crash records. Writes and `confirm` raise `LockLost` unless we lead."""

    def crashes(self) -> Mapping[str, Crash]:
        """Return the crash records by VM."""

    def save_crash(self, vm: str, crash: Crash | None) -> None:
        """Replace or delete a record."""

    def confirm(self) -> None:
        """Verify with the servers that we still lead."""


class Restarter:
    """The crash recovery loop of one epoch. Not thread-safe.

    `look` returns None when we may not act. `now` is a monotonic clock, and `at` Unix time.
    """

    def __init__(
        self,
        store: Store,
        look: Callable[[], Hosts | None],
        now: Callable[[], float],
        at: Callable[[], float],
    ) -> None:
        self._store = store
        self._look = look
        self._now = now
        self._at = at
        self._records: dict[str, Crash] | None = None
        self._unsure: dict[str, Crash | None] = {}  # a write that timed out may have taken effect
        self._polled: dict[str, float] = {}
        self._idle_since: dict[str, float] = {}

    def step(self, nova: Nova) -> bool:
        """Handle the next due VM, and return whether there was one.

        One VM per step limits the delay to evacuations. Raises `BobError`; the next step retries.
        """
        if (hosts := self._look()) is None:
            return False
        if self._records is None:
            self._records = dict(self._store.crashes())
        records, crashed, at = self._records, hosts.crashed(), self._at()
        for vm, crash in list(self._unsure.items()):
            self._keep(records, vm, crash)
        for vm in sorted(records.keys() | crashed.keys()):
            self._keep(records, vm, observe(vm, records.get(vm), hosts, crashed.get(vm, ""), at))
        due = [vm for vm, crash in records.items() if self._is_due(crash, at)]
        if not due:
            return False
        vm = min(due, key=lambda each: self._polled.get(each, -inf))
        self._polled[vm] = self._now()
        self._serve(nova, records, vm)
        return True

    def _is_due(self, crash: Crash, at: float) -> bool:
        waited = self._now() - self._polled.get(crash.vm, -inf)
        pause = min(max(POLL_SHARE * (at - crash.at), FIRST_POLL_SECONDS), LAST_POLL_SECONDS)
        is_open = crash.recovery in (Recovery.DOWN, Recovery.FAILED) or wants_move(crash, at)
        return is_open and waited >= pause

    def _serve(self, nova: Nova, records: dict[str, Crash], vm: str) -> None:
        found = nova.instance(vm)
        if (hosts := self._look()) is None:
            return
        if found is None or found.vm.task:
            self._idle_since.pop(vm, None)
        idle = self._now() - self._idle_since.setdefault(vm, self._now())
        crash, call = decide(records[vm], found, hosts, idle, self._at())
        self._keep(records, vm, crash)
        if call is None or found is None:
            return
        self._idle_since.pop(vm, None)
        self._store.confirm()
        hosts = self._look()
        if hosts is None or found.host not in hosts.serving:
            return
        if call.verb is Verb.RESTART and hosts.running(vm):
            return
        logs.get().warning("VM crashed", vm=vm, host=found.host, action=call.verb)
        try:
            nova.do(call)
        except Refused as error:
            logs.get().warning("Nova refused", vm=vm, verb=call.verb, reason=str(error))

    def _keep(self, records: dict[str, Crash], vm: str, crash: Crash | None) -> None:
        known = records.get(vm)
        if crash == known:
            return
        self._unsure[vm] = crash
        self._store.save_crash(vm, crash)
        del self._unsure[vm]
        if crash is None or known is None or crash.at != known.at:
            self._polled.pop(vm, None)
            self._idle_since.pop(vm, None)
        if crash is None:
            del records[vm]
        else:
            records[vm] = crash
