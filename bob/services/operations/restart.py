"""`bob service restart`: a rolling restart of all instances."""

from __future__ import annotations

from bob.operations.step import OperationContext
from bob.services.configuration.store import newest_number
from bob.services.jobs import is_current
from bob.services.service_operation import ServiceOperation
from bob.services.specs import RecordedSpec, ServiceSpec
from bob.services.steps import catalogue_in


class Restart(ServiceOperation):
    """Replaces every instance. A service with pinned configuration adopts the latest generation."""

    name = "restart"

    def change(self, context: OperationContext, known: RecordedSpec) -> ServiceSpec:
        """Increment `restarts`, and adopt the latest generation if the definition is current."""
        changes: dict[str, int] = {"restarts": known.restarts + 1}
        catalogue = catalogue_in(context, self.catalogue)
        if is_current(catalogue, context.target, known):
            changes["generation"] = newest_number(context.consul, context.target)
        return known.spec.model_copy(update=changes)


KIND = Restart()
