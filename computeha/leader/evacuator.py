"""Schedules the leader's Nova calls for all hosts and crashed VMs.

This runs in its own thread, so a slow Nova does not delay failure detection.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from bob import logs
from bob.daemon.parts import Beat
from bob.errors import BobError, LockLost
from computeha.evacuation.facts import HostFacts, Progress
from computeha.leader.loop import HeldEpoch, LeaderThread
from computeha.leader.nova_calls import STARTS as STARTS
from computeha.leader.nova_calls import Evacuator as Evacuator
from computeha.leader.nova_calls import Nova as Nova
from computeha.leader.nova_calls import TryKey as TryKey
from computeha.leader.nova_calls import runs as runs
from computeha.leader.situation import Situation
from computeha.leader.term import LeaderLoop
from computeha.model import Stage
from computeha.restart.restarter import Restarter

AGAIN_SECONDS = 1.0  # between Nova polls for the same host
DRAIN_SECONDS = 5.0  # the same while its VMs are in no danger
REST_SECONDS = 10.0  # maximum pause after a slow poll that led to no call
NEXT_SECONDS = 0.05  # after a call, since the next may already be due
IDLE_SECONDS = 0.05
CALM_SECONDS = 1.0  # idle wait, interrupted as soon as a host needs Nova
TRY_SECONDS = 60.0  # between login checks, to detect bad credentials before a host fails
AGAIN_TRYING_SECONDS = 5.0
TOKEN_SECONDS = 300.0  # between two checks that the token outlasts the next one
NAMED = 5
LATER_SECONDS = 60.0  # poll interval for a finished host: VMs may have arrived just as it died
PATIENCE = 600.0
NO_LOGIN = "cannot call Nova: no credentials are stored (bob ha nova)"


@dataclass(frozen=True, slots=True)
class Turn:
    """When a host is next due. A change of stage makes it due immediately."""

    stage: Stage
    moment: float


NEVER = Turn(Stage.IN_SERVICE, float("-inf"))


def _pause(situation: Situation) -> float:
    """Return the seconds until the next Nova poll for a host. A drain may last for days."""
    stage = situation.record.stage
    if stage is Stage.FENCED or (stage is Stage.MIGRATING and situation.evacuated):
        return LATER_SECONDS
    return DRAIN_SECONDS if situation.is_drained else AGAIN_SECONDS


class Evacuating:
    """The thread that schedules all Nova work for hosts and crashed VMs.

    `nova` returns None while no credentials are stored; hosts are then still unfenced, but no VM is
    moved. It raises `BobError` while it is unknown whether any are stored.

    Call `step` from one thread; any thread may read `facts` and `trouble`.
    """

    def __init__(
        self, leading: LeaderThread, nova: Callable[[], Nova | None], now: Callable[[], float]
    ) -> None:
        self._leading = leading
        self._login = nova
        self._now = now
        self._served: tuple[HeldEpoch, Nova] | None = None
        self._evacuator: Evacuator | None = None
        self._restarter: tuple[HeldEpoch, Restarter] | None = None
        self._restart_fault = logs.Fault("restart of crashed VMs")
        self._turns: dict[str, Turn] = {}
        self._tried = self._renewed = self._reviewed = float("-inf")
        self._faults: dict[str, logs.Fault] = {}
        self.facts: Mapping[str, HostFacts] = {}
        """The latest facts from Nova, by host."""
        self.trouble = ""
        """Why evacuation would fail if a host were lost now, or ""."""

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Process due work until `stop` is set."""
        while not stop.is_set():
            beat(PATIENCE)
            if not self.step():
                self._leading.nova_is_due.wait(CALM_SECONDS)
                stop.wait(IDLE_SECONDS)

    def step(self) -> bool:
        """Handle the next due host, or else a crashed VM. Return False if none is due."""
        held = self._leading.held_epoch
        if held is None:
            self._renew_token()
            return False
        try:
            nova = self._login()
        except BobError:
            return False
        host = self._next(held.loop)
        if host is None:
            if nova is not None and self._restart_crashed(held, nova):
                return True
            self._try(nova)
            self._review_notes(held, nova)
            self._renew_token()
            return False
        began, situation = self._now(), held.loop.situations[host]
        stage = situation.record.stage
        self._turns[host] = Turn(stage, began + _pause(situation))
        fault = self._faults.setdefault(host, logs.Fault(f"Nova for {host}"))
        try:
            if self._serve(held, nova, host):
                self._turns[host] = Turn(stage, began + NEXT_SECONDS)
            else:  # a slow Nova needs its CPUs for the VMs, not for our polls
                rested = self._now() + min(self._now() - began, REST_SECONDS)
                self._turns[host] = Turn(stage, max(self._turns[host].moment, rested))
        except LockLost:
            return False
        except BobError as error:
            fault.failed(error)
        else:
            fault.passed()
        return True

    def _renew_token(self) -> None:
        """Keep a valid token, so that no leader has to log in while Keystone fails over."""
        if self._now() - self._renewed >= TOKEN_SECONDS:
            self._renewed = self._now()
            with suppress(BobError):  # `_try` reports a login that fails
                if nova := self._login():
                    nova.renew_token(2 * TOKEN_SECONDS)

    def _review_notes(self, held: HeldEpoch, nova: Nova | None) -> None:
        """Recheck the VMs that were left down on hosts in service. Only those cost requests."""
        if nova is None or self._now() - self._reviewed < LATER_SECONDS:
            return
        self._reviewed = self._now()
        for host, progress in held.loop.progress.items():
            situation = held.loop.situations.get(host)  # a healthy host has none
            if not progress.left or (situation and situation.record.stage is not Stage.IN_SERVICE):
                continue
            with suppress(BobError):  # `_try` reports a Nova that fails
                lease = held.store.lease(host)
                self._prepared(held, nova).drop_notes(progress, lease.vms if lease else ())
            if self._next(held.loop):
                return

    def _restart_crashed(self, held: HeldEpoch, nova: Nova) -> bool:
        """Run one step of crash recovery, and return whether more may be due immediately."""
        if self._restarter is None or self._restarter[0] is not held:
            self._restarter = held, Restarter(held.store, held.loop.hosts, self._now, time.time)
        try:
            served = self._restarter[1].step(nova)
        except LockLost:
            return False
        except BobError as error:
            self._restart_fault.failed(error)
            return False
        if served:
            self._restart_fault.passed()
        return served

    def _serve(self, held: HeldEpoch, nova: Nova | None, host: str) -> bool:
        """Run one step for the host, and return whether more may be due immediately."""
        look = partial(held.loop.task, host)
        if nova is not None:
            return self._prepared(held, nova).step(held.loop.progress.get(host), look)
        if (task := look()) and task.record.stage is not Stage.FENCING:
            # Credentials may yet be stored while a dead host's VMs are still down.
            ends = {Stage.UNFENCING: task.is_open, Stage.EVACUATING: task.is_back}
            done = ends.get(task.record.stage, True)
            order = task.record
            found = Progress(
                host, order.number, listed=True, done=done, said=NO_LOGIN, boot_id=order.boot_id
            )
            held.store.save_progress(found)
        return False

    def _prepared(self, held: HeldEpoch, nova: Nova) -> Evacuator:
        """Return the evacuator, recreating it when the epoch or the credentials change."""
        if self._evacuator is None or self._served != (held, nova):
            store = held.store
            self._evacuator = Evacuator(nova, store.save_progress, store.confirm, self._now)
            self._served, self.facts = (held, nova), self._evacuator.facts
        return self._evacuator

    def _try(self, nova: Nova | None) -> None:
        """Check periodically that Nova responds and knows all hosts; more often on failure."""
        again = AGAIN_TRYING_SECONDS if self.trouble else TRY_SECONDS
        if nova is None:  # not a problem until a cloud exists
            held = self._leading.held_epoch
            leases = [held.store.lease(host) for host in self._leading.hosts] if held else []
            runs = any(lease and lease.running for lease in leases)
            self.trouble, self._tried = NO_LOGIN if runs else "", float("-inf")
        elif self._leading.hosts and self._now() - self._tried >= again:
            self._tried = self._now()
            try:
                known = nova.hosts()
            except BobError as error:
                self.trouble = f"cannot call Nova: {error}"
            else:
                unknown = [host for host in self._leading.hosts if host not in known]
                names = ", ".join(unknown[:NAMED]) + (", …" if len(unknown) > NAMED else "")
                self.trouble = f"Nova knows no compute host {names}" if unknown else ""

    def _next(self, loop: LeaderLoop) -> str | None:
        """Pick the next due host: evacuations first, then the one that has waited longest."""
        now, due = self._now(), list[tuple[bool, float, str]]()
        for host, situation in list(loop.situations.items()):
            stage = situation.record.stage
            turn = self._turns.get(host, NEVER)
            if (now >= turn.moment or stage is not turn.stage) and loop.task(host):
                due.append((stage is not Stage.EVACUATING, turn.moment, host))
        return min(due)[2] if due else None
