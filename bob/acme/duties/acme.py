"""Renews the ACME certificate after two thirds of its lifetime."""

from __future__ import annotations

from collections.abc import Sequence

from bob.operations.duty import Action, Memory, Submit
from bob.operations.record import Request
from bob.state.view import ClusterView


class Renewal:
    """Orders a new certificate when renewal is due.

    A failed order is retried only after `retry_seconds`, because CAs rate-limit failed validations.
    """

    name = "acme"
    interval = 30.0

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        if self.name not in view.routines or self.name in view.held:
            return ()
        from bob.acme.settings import KIND, Acme

        known = Acme.model_validate(view.routines[self.name])
        if view.now < max(known.renew_at, known.attempted + known.retry_seconds):
            return ()
        request = Request(KIND, known.host, known.order() | {"renewal": True})
        return (Submit(request, "the certificate is due for renewal"),)


DUTY = Renewal()
