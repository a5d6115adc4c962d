"""A step of the upgrade that runs once."""

from __future__ import annotations

from collections.abc import Iterable

from bob.cloud.upgrade.plan import UpgradePlan, clients
from bob.errors import Permanent, Temporary
from bob.operations.once import Once
from bob.operations.record import StepState
from bob.operations.step import OperationContext, Probe, impossible
from bob.services.catalogue import Catalogue
from bob.services.jobs import definition
from bob.services.operations.deploy import built
from bob.services.specs import RecordedSpec, ServiceSpec, read_spec
from bob.services.steps import catalogue_in
from bob.state import backups


class Stage(Once):
    """An upgrade step that runs only once, since later steps may reverse its effect.

    For example, the APIs are stopped by one step and started by another.
    """

    def __init__(self, catalogue: Catalogue, plan: UpgradePlan) -> None:
        self._own = catalogue
        self.plan = plan

    def probe(self, context: OperationContext) -> Probe:
        if rolling_back(context):
            return impossible(
                f"the rollback has begun; finish it: bob op abort {context.operation.id}"
            )
        return super().probe(context)

    def catalogue(self, context: OperationContext) -> Catalogue:
        """Return the catalogue, including the operator's own services."""
        return catalogue_in(context, self._own)

    def clients(self, context: OperationContext) -> tuple[str, ...]:
        """Return the services that are stopped while the schemas change."""
        return clients(self.catalogue(context), self.plan.services)

    def upgraded(self, context: OperationContext, names: Iterable[str]) -> dict[str, ServiceSpec]:
        """Return the specs of these services with their new images, dependencies first."""
        plan, catalogue, wanted = self.plan, self.catalogue(context), {*names}
        specs = {
            each.name: spec_of(context, each.name)
            for each in catalogue.in_order(*wanted)
            if each.name in wanted
        }
        # Specs already recorded are kept, even if the registry has since received newer images.
        left = [name for name, spec in specs.items() if spec.operation != context.operation.id]
        build = {name: plan.build[name] for name in left if name in plan.build}
        images = {**plan.images, **built(context, build)}
        if missing := [name for name in left if name not in images]:
            raise Temporary(f"the registry has no new image for {', '.join(missing)}")

        def changed(name: str) -> ServiceSpec:
            digest = definition(catalogue, name, images[name], plan.release)
            fields = {"image": images[name], "definition": digest, "release": plan.release}
            return specs[name].spec.model_copy(update=fields)

        return {name: changed(name) if name in left else specs[name].spec for name in specs}


def spec_of(context: OperationContext, name: str) -> RecordedSpec:
    """Return a service's recorded spec. Raises `Permanent` if it is not deployed."""
    if spec := read_spec(context.consul, name):
        return spec
    raise Permanent(f"the service {name} is no longer deployed")


def rolling_back(context: OperationContext) -> bool:
    """Return whether rollback has begun. If so, the upgrade's backup cannot be used again."""
    if any(step.state is StepState.UNDONE for step in context.operation.steps):
        return True
    restored = backups.read(context.consul, "mariadb").restored
    return restored is not None and restored.operation == context.operation.id
