"""`rotate`: replace the gossip keys, certificates or tokens of a running cluster."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from bob.errors import UsageError
from bob.members.servers.judge import refuse_sick
from bob.operations.kind import Kind, SafetyCheck
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView
from bob.upkeep.rotation import certificates, gossip, tokens
from bob.upkeep.rotation.absence import ABSENT_NODES, absent, refuse_to_kill

CERTIFICATES, TOKENS = "certificates", "tokens"
WHAT: Mapping[str, tuple[Step[OperationContext], ...]] = {
    "gossip": gossip.STEPS,
    CERTIFICATES: certificates.STEPS,
    TOKENS: tokens.STEPS,
}


class Rotate(Kind):
    """Rotate the credentials named by the target across the whole cluster.

    For certificates, the parameter `nodes` limits this to nodes that missed the last rotation.
    """

    name = "rotate"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        """Always lock "servers", which must not change during a rotation."""
        return ("servers",) if certificates.NODES in request.params else ("cluster", "servers")

    def check(self, request: Request, view: ClusterView) -> None:
        if request.target not in WHAT:
            raise UsageError(
                f"{request.target!r} cannot be rotated", cure=f"One of: {', '.join(WHAT)}."
            )
        refuse_sick(view)  # agents are restarted
        if request.target == TOKENS and view.cluster.compute_ha:
            refuse_to_kill(view)

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        if request.target != CERTIFICATES and (away := absent(view)):
            yield SafetyCheck(
                ABSENT_NODES,
                f"{', '.join(away)} down: it would be locked out for good",
                "Bring it back, or remove it (bob remove-node).",
            )

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        """Warn of nodes that miss new certificates. Their old ones stay valid, so proceed."""
        away = [name for name in view.specs if not view.alive(name)]
        if request.target == CERTIFICATES and away:
            yield f"{', '.join(away)} down: it gets new certificates when it returns"

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        if certificates.NODES in request.params:
            return certificates.LATER
        return WHAT.get(request.target, ())


KIND = Rotate()
