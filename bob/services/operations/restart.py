"""`bob service restart`: every instance anew, one after another."""

from __future__ import annotations

from bob.operations.step import OperationContext
from bob.services.configuration.store import newest_number
from bob.services.jobs import is_current
from bob.services.service_operation import ServiceOperation
from bob.services.specs import RecordedSpec, ServiceSpec
from bob.services.steps import catalogue_in


class Restart(ServiceOperation):
    """A service whose configuration is pinned takes the newest one over."""

    name = "restart"

    def change(self, context: OperationContext, known: RecordedSpec) -> ServiceSpec:
        """The same once more; with another definition than ours it keeps its configuration."""
        changes: dict[str, int] = {"restarts": known.restarts + 1}
        catalogue = catalogue_in(context, self.catalogue)
        if is_current(catalogue, context.target, known):
            changes["generation"] = newest_number(context.consul, context.target)
        return known.spec.model_copy(update=changes)


KIND = Restart()
