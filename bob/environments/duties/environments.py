"""Removes expired environments, and scales environments at the request of alert rules."""

from __future__ import annotations

from collections.abc import Sequence
from math import inf

from pydantic import ValidationError

from bob.environments.record import Environment
from bob.operations.duty import Action, Memory, Say, Submit
from bob.operations.record import Request
from bob.state.view import ClusterView

RETRY_SECONDS = 120.0


class Environments:
    """The duty that submits removals and scaling, retrying a removal every `RETRY_SECONDS`."""

    name = "environments"
    interval = 10.0

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        actions: list[Action] = []
        for name in memory.keys() - view.environments.keys():
            del memory[name]
        for name, stored in view.environments.items():
            if f"env/{name}" in view.held:
                continue
            try:
                known = Environment.model_validate_json(stored)
            except ValidationError:
                actions.append(Say(f"the record of the environment {name} is damaged"))
                continue
            if known.is_over(view.now):
                if now - memory.get(name, -inf) >= RETRY_SECONDS:
                    memory[name] = now
                    request = Request("remove-env", name, {"id": known.id})
                    actions.append(Submit(request, f"the environment {name} has expired"))
            elif known.wanted is not None:
                request = Request("scale-env", name, {"id": known.id, "count": known.wanted})
                actions.append(Submit(request, f"an alert rule asks for {known.wanted} VMs"))
        return actions


DUTY = Environments()
