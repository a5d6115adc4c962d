"""The upgrade steps that switch the services to the new images."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping

from bob import releases
from bob.cloud.upgrade.outage import start, stop
from bob.cloud.upgrade.plan import RABBITMQ
from bob.cloud.upgrade.stage import Stage, spec_of
from bob.keys import RABBITMQ_HISTORY_KEY, RELEASE_KEY
from bob.operations.step import OperationContext, Phase
from bob.services.release import ReleaseRecord
from bob.services.specs import RecordedSpec, ServiceSpec, read_spec, write_spec
from bob.services.steps import RecordSpecs, RunJobs, Settle
from bob.waiting import Deadline


class Switching(Stage):
    """A step after the point of no return."""

    def record(self, context: OperationContext, names: Iterable[str]) -> dict[str, ServiceSpec]:
        """Record and return the upgraded specs, dropping their history.

        `bob service rollback` must not start old code on the new data.
        """
        specs = self.upgraded(context, names)
        for name, spec in specs.items():
            known = spec_of(context, name)
            if known.operation != context.operation.id:
                kept = {"operation": context.operation.id, "keys_due": known.keys_due}
                write_spec(context.records, name, RecordedSpec(**spec.model_dump(), **kept))
        return specs


class Commit(Stage):
    """Records the new release. This is the point of no return."""

    name = "commit"
    title = "Record the release"
    final = True

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        record = ReleaseRecord(name=self.plan.release, built=self.plan.built or time.time())
        context.records.put(RELEASE_KEY, record.model_dump_json())


class RecreateQueues(Switching):
    """Restarts RabbitMQ on the new image, with empty queues if its major version changes.

    RabbitMQ cannot skip versions, and a stopped OpenStack keeps nothing in it. Each node sets its
    old data aside at startup.
    """

    name = "rabbitmq"
    title = "Recreate RabbitMQ with empty queues"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        if RABBITMQ not in self.plan.services:
            return
        if spec_of(context, RABBITMQ).operation != context.operation.id:
            stop(context, [RABBITMQ], deadline)
            if recreates_queues(self.plan.source, self.plan.release):
                context.records.put(RABBITMQ_HISTORY_KEY, None)
        start(context, self.catalogue(context), self.record(context, [RABBITMQ]), deadline)


def recreates_queues(source: str, target: str) -> bool:
    """Return whether an upgrade between these releases loses the queues."""
    return len({releases.named(each).jobs["rabbitmq_major"] for each in (source, target)}) > 1


class StartApis(Switching):
    """Starts the upgraded APIs, and then the hosts' agents."""

    name = "start"
    title = "Start the APIs and the hosts' agents"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        specs = self.record(context, self.clients(context))
        start(context, self.catalogue(context), specs, deadline)


class Reload(Stage):
    """Reloads the services that cache the hosts' version.

    nova-conductor caches the oldest compute version at startup, before the hosts have reported the
    new one. Features that depend on that version stay off until it is reloaded.
    """

    name = "reload"
    title = "Reload the services that cache the hosts' version"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        for service in map(self.catalogue(context).service, self.plan.services):
            for task in service.upgrade.reload if service.upgrade else ():
                for allocation in context.nomad.state.allocations(service.name):
                    if allocation.running:
                        context.nomad.rollouts.reload(allocation.id, task)


class UpgradeRest(Switching):
    """Upgrades MariaDB and the other non-OpenStack services.

    Each database node runs `mariadb-upgrade` after joining the cluster.
    """

    name = "rest"
    title = "Upgrade MariaDB and the other services, one instance at a time"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        rest = {*self.plan.services} - {*self.clients(context), RABBITMQ}
        specs = self.record(context, rest)
        steps = RunJobs(self._own, lambda _: specs), Settle(lambda _: specs)
        Phase(self.name, self.title, *steps).apply(context, deadline)


class RollOut(Stage):
    """Rolls out patches one instance at a time, and rolls back like a deployment."""

    name = "roll-out"
    title = "Replace the instances, one at a time"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        specs = self.upgraded(context, self.plan.services)
        changed = {
            name: spec
            for name, spec in specs.items()
            if (known := read_spec(context.consul, name))
            and (known.image != spec.image or known.operation == context.operation.id)
        }
        self._phase(changed).apply(context, deadline)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        self._phase({}).undo(context, deadline)
        old = {name: spec_of(context, name).spec for name in self.plan.services}
        Phase(self.name, self.title, Settle(lambda _: old)).apply(context, deadline)

    def _phase(self, specs: Mapping[str, ServiceSpec]) -> Phase[OperationContext]:
        def given(_: OperationContext) -> Mapping[str, ServiceSpec]:
            return specs

        steps = RecordSpecs(self._own, given), RunJobs(self._own, given), Settle(given)
        return Phase(self.name, self.title, *steps)
