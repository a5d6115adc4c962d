"""The duty scheduler: evaluates each duty when it is due and executes its actions."""

from __future__ import annotations

import re
import time
from collections.abc import Iterable, Mapping, Sequence
from math import inf

from bob import logs
from bob.errors import BobError, LockLost
from bob.operations.duty import Action, Do, Duty, Memory, Say, Submit
from bob.operations.kind import submit
from bob.operations.record import ROBOT, ConsulStore
from bob.operations.step import LeaderContext
from bob.robot.decide import Figures
from bob.robot.epoch import Interrupt, Means, working_clock
from bob.state.view import ClusterView

VIEW_SECONDS = 1.0  # maximum age of a view reused from the checks of operations
EARLY = 0.4  # fraction of its interval by which a duty may run early to share a view
BUSY_SECONDS = 30.0  # how long polling stays fast after a duty has returned an action
QUIET_INTERVAL = 20.0  # minimum interval when idle: a view costs 30 ms of CPU, 0.15 % of a core
ALERT_SECONDS = 4.0  # faster polling after an alarm: each network detects a failure separately
ALERT_SHARE = 0.25  # factor applied to a duty's interval during that time
NUMBER = re.compile(r"[0-9]+")


def due_together(duties: Iterable[Duty], next_looks: Mapping[str, float], now: float) -> list[Duty]:
    """Return the duties that are due and, if there are any, those that will be due soon."""
    known = list(duties)
    if all(next_looks[duty.name] > now for duty in known):
        return []
    return [duty for duty in known if next_looks[duty.name] <= now + EARLY * duty.interval]


class Attendant:
    """Runs all duties for one term, storing each duty's status messages in `remarks`."""

    def __init__(
        self,
        duties: Sequence[Duty],
        means: Means,
        figures: Figures,
        remarks: dict[str, tuple[str, ...]],
    ) -> None:
        self._duties = tuple(duties)
        self._means = means
        self._remarks = remarks
        self._memories: dict[str, Memory] = {duty.name: {} for duty in duties}
        self._next = {duty.name: -inf for duty in duties}
        self._busy = means.clock.now()
        self._alarmed = -inf
        self._figures = figures

    def hurry(self) -> None:
        """Make every duty due now, in response to an unexpected event."""
        self._next = dict.fromkeys(self._next, -inf)
        self._busy = self._alarmed = self._means.clock.now()

    def attend(self) -> float:
        """Run the duties that are due, and return the clock time when the next one is.

        Raises `LockLost`. Any other error in a duty is logged and shown in the status.
        """
        now = self._means.clock.now()
        due = due_together(self._duties, self._next, now)
        quiet = now >= self._busy + BUSY_SECONDS
        alert = now < self._alarmed + ALERT_SECONDS
        for duty in due:
            calm = max(duty.interval, QUIET_INTERVAL if quiet else 0.0)
            self._next[duty.name] = now + (duty.interval * ALERT_SHARE if alert else calm)
        if due:
            try:
                view = self._means.views.get(0.0 if alert else VIEW_SECONDS)
            except BobError as error:
                logs.get().warning("no view", error=str(error))
                again = now + VIEW_SECONDS
                self._next.update({duty.name: again for duty in due})  # they have not run yet
                return again
            for duty in due:
                self._attend_to(duty, view)
        return min(self._next.values(), default=inf)

    def _attend_to(self, duty: Duty, view: ClusterView) -> None:
        log = logs.get().bind(duty=duty.name)
        began = time.perf_counter()
        try:
            actions = duty.decide(view, self._means.clock.now(), self._memories[duty.name])
        except Exception as error:
            log.error("BUG", error=repr(error), exc_info=True)
            self._tell(duty, [f"{duty.name}: BUG: {error!r}"])
            return
        self._figures.duty_seconds[duty.name] = time.perf_counter() - began
        if actions:
            self._busy = self._means.clock.now()
        told: list[str] = []
        for action in actions:
            try:
                told += self._carry_out(action, view)
            except LockLost:
                raise
            except BobError as error:
                told.append(f"{_title(action)}: {error}")
            except Exception as error:
                log.error("BUG", action=_title(action), error=repr(error), exc_info=True)
                told.append(f"{_title(action)}: BUG: {error!r}")
        self._tell(duty, told)

    def _carry_out(self, action: Action, view: ClusterView) -> list[str]:
        match action:
            case Say(text):
                return [text]
            case Do(title, act):
                logs.get().info("duty", does=title)
                act(self._context())
                if action.notify:
                    self._figures.repairs.append(title)
            case Submit(request, reason):
                store = ConsulStore(self._means.consul, self._means.term, clock=self._means.clock)
                made = submit(store, request, view, ROBOT)
                if not made.attached:
                    logs.get().info("requested", operation=made.operation.id, reason=reason)
        return []

    def _tell(self, duty: Duty, told: Sequence[str]) -> None:
        """Publish a duty's messages and log the new ones, ignoring changes in numbers."""
        before = {NUMBER.sub("#", text) for text in self._remarks.get(duty.name, ())}
        for text in told:
            if NUMBER.sub("#", text) not in before:
                logs.get().info("duty", name=duty.name, says=text)
        self._remarks[duty.name] = tuple(told)

    def _context(self) -> LeaderContext:
        means = self._means
        return LeaderContext(
            networks=means.networks,
            nomad=means.nomad.get(),
            leader=means.term,
            clock=working_clock(means.clock, means.term, Interrupt()),
            look=means.look,
        )


def _title(action: Action) -> str:
    match action:
        case Submit(request, _):
            return f"{request.kind} {request.target}".strip()
        case Do(title, _):
            return title
        case Say(text):
            return text
