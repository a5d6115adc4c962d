"""Updates the `hosts` one at a time. With `until`, no host's update starts after that time.

With `debian`, they are upgraded to that release.
"""

from __future__ import annotations

import time
from collections.abc import Iterable

from bob.errors import DeadlinePassed, Permanent, Temporary
from bob.members.operations.maintain import KIND as MAINTAIN
from bob.operations.kind import SafetyCheck
from bob.operations.once import Once, note, recall, run_task
from bob.operations.record import ROBOT, Request, StepState
from bob.operations.step import OperationContext, Phase, Step
from bob.state.view import MEMBER, ClusterView
from bob.updates import placement, sensing, settings
from bob.updates.health import await_health
from bob.updates.operations.check_updates import CheckUpdates
from bob.updates.packages import Pending
from bob.updates.settings import Settings
from bob.waiting import Deadline, wait_for

APT_SECONDS, BOOT_SECONDS, HEALTH_SECONDS, TASK_SECONDS = 7200.0, 1200.0, 900.0, 120.0
POWER = "power"  # name of the agent task


def _change(context: OperationContext, **fields: object) -> None:
    Settings.change(context.records, settings.NAME, lambda _: fields)


class Begin(sensing.Check):
    """Records the attempt, and checks for updates unless an operator's command just did."""

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        _change(context, attempted=time.time())
        if context.operation.requested_by == ROBOT:
            super().run(context, deadline)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        failed = [each for each in context.operation.steps if each.state is StepState.FAILED]
        _change(context, error="; ".join(each.error for each in failed))


class UpdateHost(Once):
    """Updates one host, draining and rebooting it if necessary.

    To be resumable, it records whether it has started, whether it has drained the host, and the
    boot id at the time of the upgrade.
    """

    def __init__(self, host: str) -> None:
        self._host, self.name, self.title = host, f"host-{host}", f"Update {host}"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        host = self._host
        if not recall(context, f"begun-{host}"):
            if not self._begin(context):
                return
            note(context, f"begun-{host}", True)
        if not recall(context, f"drained-{host}") and (left := self._upgrade(context)).disruption:
            if obstacle := left.no_room or self._obstacle(context):
                self._upgrade(context, harmless=True)
                self._skip(context, obstacle)
                return
            note(context, f"drained-{host}", True)
        if recall(context, f"drained-{host}"):
            self._reboot(context)
            self._maintain(context, off=True)
            found = run_task(context, host, sensing.TASK, APT_SECONDS, tidy=True)
            sensing.record(context, host, Pending.model_validate(found))
        await_health(context, Deadline(HEALTH_SECONDS, context.clock))

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        """End the host's maintenance, unless its upgrade or reboot is what failed."""
        host = self._host
        if recall(context, f"drained-{host}") and not recall(context, f"upgrading-{host}"):
            self._maintain(context, off=True)

    def _begin(self, context: OperationContext) -> bool:
        known = sensing.pending(context.consul).get(self._host, Pending())
        spec = context.records.nodes().get(self._host)
        if not spec or not (known.due or known.error):
            return False
        if spec.state != MEMBER:
            self._skip(context, f"its state is {spec.state}")
        elif time.time() > context.request.params.get("until", float("inf")):
            self._skip(context, "the window has ended")
        else:
            await_health(context, Deadline(HEALTH_SECONDS, context.clock))
            if known.error:
                run_task(context, self._host, sensing.TASK, APT_SECONDS, refresh=True)
            return True
        return False

    def _upgrade(
        self, context: OperationContext, *, drained: bool = False, harmless: bool = False
    ) -> Pending:
        context.say(f"upgrading the packages of {self._host}")
        args = {"upgrade": True, "tidy": True, "drained": drained, "harmless": harmless}
        found = run_task(
            context, self._host, sensing.TASK, APT_SECONDS, **args | sensing.release(context)
        )
        return sensing.record(context, self._host, Pending.model_validate(found))

    def _obstacle(self, context: OperationContext) -> str:
        """Return why the host cannot be drained, or "". The drain itself waits for Ceph."""
        await_health(context, Deadline(HEALTH_SECONDS, context.clock))
        if stuck := placement.stuck(sensing.layout(context), self._host):
            return f"{', '.join(stuck)} cannot be live-migrated"
        guards = MAINTAIN.guards(Request(MAINTAIN.name, self._host), context.view())
        passed = {"storage", *context.operation.accepted}
        return "; ".join(f"{g.reason} (--accept {g.name})" for g in guards if g.name not in passed)

    def _skip(self, context: OperationContext, reason: str) -> None:
        if sensing.release(context):  # Ceph needs its monitors upgraded before the other hosts
            raise Permanent(
                f"{self._host} cannot be upgraded: {reason}",
                cure="Remove the obstacle, then run the command again.",
            )
        context.say(f"skipping {self._host}: {reason}")
        note(context, "skipped", (recall(context, "skipped") or {}) | {self._host: reason})

    def _maintain(self, context: OperationContext, *, off: bool) -> None:
        steps = MAINTAIN.steps(Request(MAINTAIN.name, self._host, {"off": off}))
        Phase("", "", *steps).apply(context.about(self._host, {}), Deadline(0, context.clock))

    def _reboot(self, context: OperationContext) -> None:
        """Drain, upgrade and reboot the host. If it is the leader, the next one resumes here."""
        host = self._host
        if not (old := recall(context, f"boot-{host}")):
            context.say(f"draining {host}")
            self._maintain(context, off=False)
            note(context, f"upgrading-{host}", True)
            self._upgrade(context, drained=True)
            note(
                context, f"boot-{host}", old := run_task(context, host, POWER, TASK_SECONDS)["boot"]
            )

        def is_back() -> bool:
            args = {"action": "reboot", "boot": old}
            try:
                rebooted = run_task(context, host, POWER, TASK_SECONDS, **args)["boot"] != old
            except (DeadlinePassed, Temporary):
                return False
            return rebooted and context.view().whole(host)

        context.say(f"rebooting {host}")
        limit = Deadline(BOOT_SECONDS, context.clock)
        wait_for(is_back, what=f"the return of {host} from its reboot", deadline=limit, interval=5)


class End(Once):
    """Records the result. Skipped hosts are reported until the next update."""

    name = "end"
    title = "Record the result"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        skipped = (recall(context, "skipped") or {}).items()
        error = "; ".join(f"{host} was skipped: {reason}" for host, reason in skipped)
        _change(context, error=error[:2000], unbalanced=True)


class Update(CheckUpdates):
    """A rolling update of the hosts that stops at the first failure."""

    name = "update"
    rolls_back = False

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (settings.SCOPE,)

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        """Return only the maintenance safety checks that the request has accepted.

        Any other check just skips its host, and only if that host needs a reboot.
        """
        requests = (Request(MAINTAIN.name, host) for host in request.params["hosts"])
        found = {g.name: g for each in requests for g in MAINTAIN.guards(each, view)}
        return [guard for name, guard in found.items() if name in request.accepted]

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Begin(), *map(UpdateHost, request.params["hosts"]), End())


KIND = Update()
