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
    """An operation that changes the desired state of a service and has Nomad run it.

    The request's target names the service. What it becomes is said by `change`.
    """

    def __init__(self, catalogue: Catalogue | None = None) -> None:
        self.catalogue = own_catalogue() if catalogue is None else catalogue

    def known(self, view: ClusterView) -> Catalogue:
        """The catalogue with the services that operators added to this cluster."""
        return self.catalogue.extended(view.catalogue)

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        """The service."""
        return (f"service/{request.target}",)

    def check(self, request: Request, view: ClusterView) -> None:
        """Raise `UsageError` for a service that is not deployed, or that nobody knows."""
        name = request.target
        if name in view.services:
            return
        if name in self.known(view).names():
            raise UsageError(f"{name} is not deployed", cure=f"Deploy it first: bob deploy {name}")
        raise UsageError(f"there is no service {name!r}", cure=deployed(view))

    def first(self, request: Request) -> tuple[Step[OperationContext], ...]:
        """Steps before the new desired state is recorded."""
        return ()

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        """Record the desired state, run it, and wait for the end of the roll-out."""
        return (
            *self.first(request),
            RecordSpecs(self.catalogue, self.specs),
            RunJobs(self.catalogue, self.specs),
            Settle(self.specs),
        )

    def specs(self, context: OperationContext) -> Mapping[str, ServiceSpec]:
        """The desired state by service; what this operation recorded already holds."""
        known = read_spec(context.consul, context.target)
        if known is None:
            return {}
        mine = known.operation == context.operation.id
        wanted = known.spec if mine else self.change(context, known)
        return {context.target: wanted} if wanted else {}

    def change(self, context: OperationContext, known: RecordedSpec) -> ServiceSpec | None:
        """What a deployed service becomes; None: its job is not touched."""
        return known.spec


def deployed(view: ClusterView) -> str:
    """The services that may be named, for an error."""
    return f"Deployed: {', '.join(sorted(view.services)) or 'none'}."
