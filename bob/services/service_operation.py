"""The base class of operations that change one service."""

from __future__ import annotations

from collections.abc import Mapping

from bob.errors import UsageError
from bob.operations.kind import Kind
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.services.catalogue import Catalogue, own_catalogue
from bob.services.specs import RecordedSpec, ServiceSpec, read_spec
from bob.services.steps import RecordSpecs, RunJobs, Settle
from bob.state.view import ClusterView


class ServiceOperation(Kind):
    """An operation that changes a service's desired state and rolls it out through Nomad.

    The request's target names the service. Subclasses compute the new state in `change`.
    """

    def __init__(self, catalogue: Catalogue | None = None) -> None:
        self.catalogue = own_catalogue() if catalogue is None else catalogue

    def known(self, view: ClusterView) -> Catalogue:
        """Return the catalogue, including this cluster's custom services."""
        return self.catalogue.extended(view.catalogue)

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (f"service/{request.target}",)

    def check(self, request: Request, view: ClusterView) -> None:
        """Raise `UsageError` if the service is unknown or not deployed."""
        name = request.target
        if name in view.services:
            return
        if name in self.known(view).names():
            raise UsageError(f"{name} is not deployed", cure=f"Deploy it first: bob deploy {name}")
        raise UsageError(f"there is no service {name!r}", cure=deployed(view))

    def first(self, request: Request) -> tuple[Step[OperationContext], ...]:
        """Return the steps to run before the new desired state is recorded."""
        return ()

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        """Record the desired state, submit the jobs, and wait for the rollout to finish."""
        return (
            *self.first(request),
            RecordSpecs(self.catalogue, self.specs),
            RunJobs(self.catalogue, self.specs),
            Settle(self.specs),
        )

    def specs(self, context: OperationContext) -> Mapping[str, ServiceSpec]:
        """Return the desired state by service, reusing what this operation already recorded."""
        known = read_spec(context.consul, context.target)
        if known is None:
            return {}
        mine = known.operation == context.operation.id
        wanted = known.spec if mine else self.change(context, known)
        return {context.target: wanted} if wanted else {}

    def change(self, context: OperationContext, known: RecordedSpec) -> ServiceSpec | None:
        """Return a deployed service's new desired state, or None to leave its job alone."""
        return known.spec


def deployed(view: ClusterView) -> str:
    """List the deployed services, as a hint for an error message."""
    return f"Deployed: {', '.join(sorted(view.services)) or 'none'}."
