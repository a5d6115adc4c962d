"""Shuts the site down. The operation outlasts the outage: its last steps run after the boot.

A UPS may be running out, so the shutdown continues despite failures. Every task carries the boot id
that it is meant for, so a task left over from a power cut never powers a host off later.
"""

from __future__ import annotations

import json
import time
from abc import abstractmethod
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from ulid import ULID

from bob.clients.ceph import Ask
from bob.clients.consul import MemberStatus
from bob.database import state as database
from bob.errors import BobError, DeadlinePassed
from bob.keys import HA_PAUSE_KEY
from bob.machine.programs import run
from bob.operations.kind import Kind
from bob.operations.once import INTERRUPTIONS, Once, await_task, note, recall, start_task
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.power import start_order
from bob.power.host import BOOT_ID
from bob.provision.agent_config import own_node
from bob.services.specs import read_spec
from bob.state.view import SERVER, ClusterView
from bob.storage import record as storage
from bob.waiting import Deadline, wait_for

TASK = SCOPE = "power"
FLAGS = ("noout", "norebalance")
PAUSE = json.dumps({"who": "bob", "why": "the site is shut down"}).encode()
TASK_SECONDS, STOP_SECONDS, RETURN_SECONDS = 30.0, 90.0, 600.0


def _alive(context: OperationContext) -> list[str]:
    """List the live nodes from gossip. Building a cluster view would block on Nomad."""
    return [m.name for m in context.consul.agent.members() if m.status is MemberStatus.ALIVE]


def _has_rebooted(context: OperationContext) -> bool:
    """Whether this leader has booted since the request."""
    if old := (recall(context, "boots") or {}).get(own_node()):
        return bool(old != Path(BOOT_ID).read_text().strip())
    began = int(run("systemctl", "show", "--value", "-pUserspaceTimestampMonotonic")) / 1e6
    return time.time() - ULID.from_str(context.operation.id).timestamp > time.monotonic() - began


class BestEffort(Once):
    """A step that continues after failures, and records them as warnings."""

    @contextmanager
    def regardless(self, context: OperationContext) -> Iterator[None]:
        """Turn a failure into a warning."""
        try:
            yield
        except INTERRUPTIONS:
            raise
        except BobError as error:
            context.say(f"continuing despite: {error}")
            self.warnings += (error.message,)

    def tell(
        self,
        context: OperationContext,
        action: str,
        seconds: float,
        only: Collection[str] | None = None,
        **args: Any,
    ) -> dict[str, dict[str, Any]]:
        """Run a power task on the live hosts (or `only` these); return the results that arrive."""
        boots, results = recall(context, "boots") or {}, {}
        hosts = [host for host in _alive(context) if only is None or host in only]
        for host in hosts:
            start_task(
                context, host, TASK, action=action, boot=boots.get(host), seconds=seconds, **args
            )
        deadline = Deadline(seconds, context.clock)
        for host in hosts:
            with self.regardless(context):
                results[host] = await_task(context, host, TASK, deadline)
        late = {host: each["boot"] for host, each in results.items() if host not in boots}
        if late and action != "resume":
            note(context, "boots", boots | late)
        return results


class BeforeOutage(BestEffort):
    """A best-effort shutdown step, skipped if the leader has rebooted since the request."""

    @abstractmethod
    def act(self, context: OperationContext) -> None:
        """Perform the step. Must be idempotent."""

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        if not _has_rebooted(context):
            with self.regardless(context):
                self.act(context)


class PauseHa(BeforeOutage):
    """Pauses compute HA, leaving an operator's existing pause untouched."""

    name = "pause"
    title = "Pause compute HA"

    def act(self, context: OperationContext) -> None:
        context.records.change(HA_PAUSE_KEY, lambda entry: entry.value if entry else PAUSE)
        self.tell(context, "", TASK_SECONDS)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        self.tell(context, "resume", TASK_SECONDS)
        _resume(context)
        start_order.start(context)


class StopGuests(BeforeOutage):
    """Shuts the guests down, forcing them off after the request's `grace` seconds."""

    name = "guests"
    title = "Shut the guests down"

    def act(self, context: OperationContext) -> None:
        grace = context.request.params["grace"]
        results = self.tell(context, "stop-guests", grace + STOP_SECONDS, grace=grace)
        if forced := [vm for each in results.values() for vm in each["forced"]]:
            self.warnings += (f"VMs forced off ({len(forced)}): {', '.join(forced[:10])}",)
        start_order.hold(context, {*results})


class SetFlags(BeforeOutage):
    """Keeps Ceph from moving data while hosts return at different times.

    Flags that the operator had already set stay set afterwards.
    """

    name = "ceph"
    title = "Set noout and norebalance, if there is Ceph"

    def act(self, context: OperationContext) -> None:
        if found := storage.working(context.consul):
            if recall(context, "flags") is None:
                before = found[1].get("osd dump")["flags"].split(",")
                note(context, "flags", [each for each in FLAGS if each not in before])
            found[1].ask(*(Ask("osd set", {"key": each}) for each in FLAGS))


class StopServices(BeforeOutage):
    """Stops Nomad, then Galera (writer last), then RabbitMQ.

    Nomad stops on all hosts first so that it reschedules nothing.
    """

    name = "services"
    title = "Stop Nomad, Galera and RabbitMQ"

    def act(self, context: OperationContext) -> None:
        self.tell(context, "stop-agents", STOP_SECONDS)
        if read_spec(context.consul, database.SERVICE):
            known = database.look(context.consul)
            for host in sorted(known.members, key=lambda each: each == known.writer):
                self.tell(context, "stop-service", STOP_SECONDS, [host], service=database.SERVICE)
        self.tell(context, "stop-service", STOP_SECONDS, service="rabbitmq")


class PowerOff(BeforeOutage):
    """Powers the hosts off. Servers go last, with enough delay to record this step."""

    name = "off"
    title = "Power the hosts off"
    final = True

    def act(self, context: OperationContext) -> None:
        nodes = context.records.nodes()
        servers = {name for name, spec in nodes.items() if spec.role == SERVER}
        self.tell(context, "off", TASK_SECONDS, nodes.keys() - servers, delay=3)
        self.tell(context, "off", TASK_SECONDS, servers, delay=10)


class Resume(BestEffort):
    """Waits for the hosts to boot, then resumes compute HA and unsets Ceph's flags.

    Services and VMs start by themselves. A host that has not returned is then treated as failed.
    """

    name = "resume"
    title = "After the boot: wait for the hosts, resume compute HA and unset Ceph's flags"
    attempts = 60

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        hosts = set(recall(context, "boots") or ())
        if not recall(context, "returned"):
            self._await(context, "the power-off", lambda: _has_rebooted(context))
            self.tell(context, "resume", TASK_SECONDS)
            self._await(context, "the hosts", lambda: hosts <= {*_alive(context)})
            self.tell(context, "resume", TASK_SECONDS)
            self._await(
                context, "their networks", lambda: all(map(context.view().whole, _alive(context)))
            )
            note(context, "returned", True)
        _resume(context)

    def _await(self, context: OperationContext, what: str, condition: Callable[[], bool]) -> None:
        context.say(f"waiting for {what}")
        try:
            deadline = Deadline(RETURN_SECONDS, context.clock)
            wait_for(condition, what=what, deadline=deadline, interval=2)
        except DeadlinePassed as error:
            self.warnings += (error.message,)


class StartVms(Once):
    """Starts the VMs that have a start order."""

    name = "vms"
    title = "Start the VMs that have a start order"
    timeout = start_order.SECONDS

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        start_order.start(context)


def _resume(context: OperationContext) -> None:
    context.records.change(HA_PAUSE_KEY, lambda e: e.value if e and e.value != PAUSE else None)
    if flags := recall(context, "flags"):
        storage.ceph(context).ask(*(Ask("osd unset", {"key": each}) for each in flags))


class Shutdown(Kind):
    """Shuts the whole site down. The target is the cluster."""

    name = "shutdown"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (SCOPE,)

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        if down := [name for name in view.specs if not view.alive(name)]:
            yield f"Bob cannot reach {', '.join(down)}: check the power there yourself"
        if view.held.keys() - {SCOPE}:
            yield "unfinished operations are interrupted, and continue after the boot: bob op ls"

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (
            PauseHa(),
            StopGuests(),
            SetFlags(),
            StopServices(),
            PowerOff(),
            Resume(),
            StartVms(),
        )


KIND = Shutdown()
