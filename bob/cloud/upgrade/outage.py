"""The steps around the API downtime: pausing compute HA, and stopping and starting services.

Starting tolerates a host failure, since compute HA can evacuate that host only afterwards.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress

from bob.clients.consul import KvEntry
from bob.clients.http import Unreachable
from bob.cloud.plan import COMPUTE
from bob.cloud.upgrade.stage import Stage, spec_of
from bob.errors import BobError, Conflict, DeadlinePassed, LockLost, Temporary
from bob.keys import HA_PAUSE_KEY
from bob.operations.step import OperationContext
from bob.services.catalogue import Catalogue
from bob.services.configuration.store import settings_of
from bob.services.deploy.rollout import judge, sense, turns, why_not_serving
from bob.services.jobs import draft, marks_of, register
from bob.services.nova import NovaReader
from bob.services.openstack import environment, login_of
from bob.services.pacing import paced
from bob.services.places import may_hold
from bob.services.specs import ServiceSpec, remember_version
from bob.services.steps import provide_all
from bob.waiting import Deadline, wait_for

STOP_TASK = "stop-compute"
LOOK_SECONDS = 2.0
REPORT_SECONDS, REPORT_LOOK_SECONDS = 300.0, 10.0


def _pause_of(context: OperationContext) -> bytes:
    why = f"the cloud is being upgraded (operation {context.operation.id})"
    return json.dumps({"who": "bob", "why": why}).encode()


def resume_ha(context: OperationContext) -> None:
    """Lift this operation's pause of compute HA, leaving an operator's pause in place."""

    def without_ours(entry: KvEntry | None) -> bytes | None:
        return None if entry is None or entry.value == _pause_of(context) else entry.value

    context.records.change(HA_PAUSE_KEY, without_ours)


class PauseHa(Stage):
    """Pauses compute HA, which without Nova could fence a host but not restart its VMs."""

    name = "pause-ha"
    title = "Pause compute HA"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        if context.records.cluster().compute_ha is None:
            return

        def paused_at_rest() -> bool:
            context.records.change(HA_PAUSE_KEY, lambda e: e.value if e else _pause_of(context))
            busy = [name for name, host in context.view().compute.items() if host.waits]
            if busy:
                resume_ha(context)
                context.say(f"waiting for the evacuation of {', '.join(busy)}")
            return not busy

        wait_for(paused_at_rest, what="the end of the evacuation", deadline=deadline, interval=30.0)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        resume_ha(context)


class ResumeHa(Stage):
    """Resumes compute HA, which then evacuates any host that failed during the pause."""

    name = "resume-ha"
    title = "Resume compute HA"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        resume_ha(context)


class StopApis(Stage):
    """Stops the OpenStack APIs and the hosts' agents.

    The agents must not talk to a server five releases newer. Open vSwitch keeps its flows, and
    routers and DHCP servers outlive their agents.
    """

    name = "stop"
    title = "Stop the APIs and the hosts' agents; VMs keep running"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        names = self.clients(context)
        if COMPUTE in names:
            stop(context, [COMPUTE], deadline)
            view = context.view()
            hosts = [name for name in view.specs if view.alive(name)]
            for host in hosts:
                context.tasks.start(host, self.name, STOP_TASK)
            for host in hosts:
                context.tasks.wait(host, self.name, deadline)
        stop(context, names, deadline)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        specs = {name: spec_of(context, name).spec for name in self.clients(context)}
        start(context, self.catalogue(context), specs, deadline)


def stop(context: OperationContext, names: Sequence[str], deadline: Deadline) -> None:
    """Stop the jobs, and wait until no instance runs."""
    for name in names:
        if (job := context.nomad.jobs.get(name)) and not job["Stop"]:
            context.nomad.jobs.deregister(name)

    def stopped() -> bool:
        allocations = context.nomad.state.allocations
        left = [name for name in names if not all(each.over for each in allocations(name))]
        context.say(f"stopping {', '.join(left or names)}")
        return not left

    wait_for(stopped, what="the stop", deadline=deadline, interval=LOOK_SECONDS, late=Temporary)


def start(
    context: OperationContext,
    catalogue: Catalogue,
    specs: Mapping[str, ServiceSpec],
    deadline: Deadline,
) -> None:
    """Start the services and wait for all their instances.

    Each job is registered once its dependencies are serving. Services that VMs need go first.
    """
    services = [catalogue.service(name) for name in specs]
    provide_all(context, services)
    core = {each.name for each in catalogue.in_order(*{COMPUTE}.intersection(specs))}
    for turn in sorted(turns(services, specs), key=lambda each: each.name not in core):
        for name in turn.after:
            least = max(catalogue.service(name).least(specs[name].count), 1)
            _await(context, name, specs[name], least, deadline.again())
        spec = specs[turn.name]
        marks = marks_of(context.operation.id, context.leader.leadership().epoch)
        settings = settings_of(context.consul, turn.name, spec.generation)
        made = draft(context.nomad, catalogue, turn.name, spec, marks, settings)
        if made.plan.changes:
            with paced(context, turn.name):
                remember_version(context.records, turn.name, register(context.nomad, made))
    for name, spec in specs.items():
        _await(context, name, spec, spec.count, deadline.again())
    if COMPUTE in specs:
        await_hypervisors(context, catalogue, Deadline(REPORT_SECONDS, deadline.clock))


def await_hypervisors(context: OperationContext, catalogue: Catalogue, deadline: Deadline) -> None:
    """Wait until Nova reports every host as up: a just-started unit cannot take VMs yet.

    A timeout is ignored, so that a host that never reports does not keep compute HA paused.
    """

    def all_up() -> bool:
        try:
            login = environment(catalogue, context.consul, context.nomad.variables)
            up = NovaReader(login_of(context.consul, login)).hosts_up()
        except (LockLost, Conflict):
            raise
        except BobError:
            return False
        if late := sorted({*may_hold(context.view())} - up):
            context.say(f"waiting for nova-compute on {', '.join(late)}")
        return not late

    with suppress(DeadlinePassed):
        wait_for(all_up, what="the hosts", deadline=deadline, interval=REPORT_LOOK_SECONDS)


def _await(
    context: OperationContext, name: str, spec: ServiceSpec, count: int, deadline: Deadline
) -> None:
    """Wait until `count` instances are healthy, or one per remaining host."""

    def serves() -> bool:
        try:
            passing = len(judge(sense(context.nomad, context.consul, name)).passing)
            context.say(f"{name}: {passing} of {spec.count} instances passing")
            if passing >= count or not passing:
                return passing >= count
            hosts = {*may_hold(context.view())}
        except Unreachable:
            return False
        return passing >= len(hosts.intersection(spec.nodes or hosts)) > 0

    try:
        wait_for(serves, what=f"{name} healthy", deadline=deadline, interval=LOOK_SECONDS)
    except DeadlinePassed as error:
        raise DeadlinePassed(f"{error}{why_not_serving(context.nomad, name)}") from error
