"""The steps of an upgrade that put the new images to work."""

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
        """Without history: `bob service rollback` must not start old code on the new data."""
        specs = self.upgraded(context, names)
        for name, spec in specs.items():
            known = spec_of(context, name)
            if known.operation != context.operation.id:
                kept = {"operation": context.operation.id, "keys_due": known.keys_due}
                write_spec(context.records, name, RecordedSpec(**spec.model_dump(), **kept))
        return specs


class Commit(Stage):
    """From here on the cloud has the new release."""

    name = "commit"
    title = "Record the release"
    final = True

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        record = ReleaseRecord(name=self.plan.release, built=self.plan.built or time.time())
        context.records.put(RELEASE_KEY, record.model_dump_json())


class RecreateQueues(Switching):
    """RabbitMQ cannot skip versions, and OpenStack keeps nothing in it while it is stopped. Each
    node sets its old data aside when it starts."""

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
    """Whether the queues are lost between these releases."""
    return len({releases.named(each).jobs["rabbitmq_major"] for each in (source, target)}) > 1


class StartApis(Switching):
    """The hosts' agents start last."""

    name = "start"
    title = "Start the APIs and the hosts' agents"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        specs = self.record(context, self.clients(context))
        start(context, self.catalogue(context), specs, deadline)


class Reload(Stage):
    """Nova's conductor caches the oldest compute version at its start, when the hosts have not yet
    reported the new one. Until it is reloaded, what depends on that version stays off."""

    name = "reload"
    title = "Reload the services that cache the hosts' version"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        for service in map(self.catalogue(context).service, self.plan.services):
            for task in service.upgrade.reload if service.upgrade else ():
                for allocation in context.nomad.state.allocations(service.name):
                    if allocation.running:
                        context.nomad.rollouts.reload(allocation.id, task)


class UpgradeRest(Switching):
    """MariaDB and what is not OpenStack. Each database node runs `mariadb-upgrade` once it has
    joined."""

    name = "rest"
    title = "Upgrade MariaDB and the other services, one instance at a time"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        rest = {*self.plan.services} - {*self.clients(context), RABBITMQ}
        specs = self.record(context, rest)
        steps = RunJobs(self._own, lambda _: specs), Settle(lambda _: specs)
        Phase(self.name, self.title, *steps).apply(context, deadline)


class RollOut(Stage):
    """Patches: one instance at a time. The rollback is that of a deployment."""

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
