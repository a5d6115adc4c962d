"""Steps that prevent duplicate VMs when the database is rolled back to an earlier state.

Nova may then place a VM on a host that it has since left. RBD's lock passes between writers, so a
second copy would destroy the guest's file system. nova-compute is therefore held on all hosts until
the copies that Nova does not expect are stopped.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from bob.errors import BobError, Permanent
from bob.keys import CLOUD_AUDIT_KEY
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.services.nova import NovaReader
from bob.services.openstack import admin_login
from bob.state.view import ClusterView
from bob.waiting import Deadline, sleep

COMPUTE = "compute"
HOLD = "hold-compute"  # an agent task
PAUSE_SECONDS = 5.0
UNCHECKED = "unchecked-vms"
"""Accepting this risk releases nova-compute without checking where the VMs run."""


def warnings(view: ClusterView) -> Iterator[str]:
    """Yield warnings about the effect of a database rollback on VMs."""
    if COMPUTE in view.services:
        yield "a VM that has moved since then is restarted on the host that the backup names"
        if away := [name for name in view.specs if not view.alive(name)]:
            yield f"make sure that no VM runs on {', '.join(away)}: it cannot be checked"


def _tell_all(
    context: OperationContext,
    step: str,
    deadline: Deadline,
    *,
    hold: bool,
    stop: Mapping[str, Sequence[str]] | None = None,
) -> dict[str, list[str]]:
    """Run the hold task on all live hosts. Returns each host's remaining VMs, running or not."""
    view = context.view()
    names = [name for name in view.specs if view.alive(name)]
    for name in names:
        args = {"hold": hold, "stop": [*(stop or {}).get(name, ())]}
        context.tasks.start(name, step, HOLD, args | {"failures": context.operation.failures})
    results = {name: context.tasks.wait(name, step, deadline) for name in names}
    return {name: sorted({*its["vms"], *its.get("defined", ())}) for name, its in results.items()}


def _probe(context: OperationContext, step: str, reason: str) -> Probe:
    view = context.view()
    done = context.tasks.done_by(step)
    left = [name for name in view.specs if view.alive(name) and name not in done]
    return needed(reason) if COMPUTE in view.services and left else DONE


class HoldCompute(Step[OperationContext]):
    """Stops nova-compute on all live hosts. VMs keep running."""

    name = "hold"
    title = "Stop nova-compute on all hosts, if there is a cloud"
    timeout = 300.0

    def probe(self, context: OperationContext) -> Probe:
        return _probe(context, self.name, "it could start a VM twice")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        _tell_all(context, self.name, deadline, hold=True)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        if COMPUTE in context.view().services:
            _tell_all(context, f"{self.name}-undo", deadline, hold=False)


class ReconcileVms(Step[OperationContext]):
    """Stops the VMs that Nova places on another host, then releases nova-compute.

    A VM unknown to Nova keeps running, and `bob doctor` lists it.
    """

    name = "reconcile"
    title = "Stop the VMs that Nova places elsewhere, then start nova-compute"
    timeout = 900.0

    def probe(self, context: OperationContext) -> Probe:
        return _probe(context, self.name, "nova-compute is held")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        if UNCHECKED not in context.operation.accepted and not context.tasks.of_step(self.name):
            present = _tell_all(context, f"{self.name}-survey", deadline, hold=True)
            strays = self._await_strays(context, present, deadline)
            _tell_all(context, f"{self.name}-stop", deadline, hold=True, stop=strays)
        context.records.put(CLOUD_AUDIT_KEY, None)
        _tell_all(context, self.name, deadline, hold=False)

    def _await_strays(
        self, context: OperationContext, present: Mapping[str, Sequence[str]], deadline: Deadline
    ) -> dict[str, list[str]]:
        """Find misplaced VMs, retrying while Nova and Keystone reconnect to the database."""
        while True:
            try:
                return self._strays(context, present)
            except BobError as error:
                if deadline.passed():
                    raise Permanent(
                        "Nova cannot report where the VMs belong, so nova-compute stays stopped: "
                        f"{error}",
                        cure=f"If the database has no cloud, repeat this with --accept {UNCHECKED}",
                    ) from error
                context.say("waiting for Nova")
                sleep(PAUSE_SECONDS, deadline.clock)

    def _strays(
        self, context: OperationContext, present: Mapping[str, Sequence[str]]
    ) -> dict[str, list[str]]:
        strays: dict[str, list[str]] = {}
        if not any(present.values()):
            return strays
        nova = NovaReader(admin_login(context))
        for host, vms in present.items():
            for vm in vms:
                server = nova.server(vm)
                if server is None:
                    context.say(f"Nova does not know the VM {vm} on {host}: see bob doctor")
                elif server.host != host:
                    context.say(f"removing {server.name} from {host}: Nova places it elsewhere")
                    strays.setdefault(host, []).append(vm)
        return strays
