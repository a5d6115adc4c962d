"""`bob deploy encryption`: give each tier on Ceph an encrypted volume type."""

from __future__ import annotations

from bob.operations.kind import Kind
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView
from bob.storage import tiers
from bob.tiers import steps
from bob.waiting import Deadline


class Offer(steps.Types):
    """Record the choice for later tiers, and create the types."""

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        tiers.change(context.records, lambda now: now.model_copy(update={"encryption": True}))
        super().run(context, deadline)


class OfferEncryption(Kind):
    """Offer encrypted volumes. The target is `encryption`."""

    name = "offer-encryption"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (steps.SCOPE,)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Offer(),)


KIND = OfferEncryption()
