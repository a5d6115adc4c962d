"""A typed client for Nomad's HTTP API.

Modules with write endpoints are imported lazily, so that read-only commands start quickly.
"""

from __future__ import annotations

from functools import cached_property
from importlib import import_module
from typing import TYPE_CHECKING, Any

from bob.clients.api import Api
from bob.clients.http import NO_LEADER, Http, Unreachable
from bob.clients.nomad.state import (
    AgentHealth,
    Allocation,
    GroupSummary,
    JobState,
    JobStub,
    Node,
    Operator,
    Server,
    State,
)

if TYPE_CHECKING:
    from bob.clients.nomad.jobs import (
        Deployment,
        Jobs,
        Nodes,
        Plan,
        Registration,
        Rollouts,
        TaskEvent,
        TaskPlace,
        Variable,
        Variables,
    )
    from bob.clients.nomad.library import Acl, TokenInfo

__all__ = [
    "Acl",
    "AgentHealth",
    "Allocation",
    "Deployment",
    "GroupSummary",
    "JobState",
    "JobStub",
    "Jobs",
    "Node",
    "Nodes",
    "Nomad",
    "Plan",
    "Registration",
    "Rollouts",
    "Server",
    "State",
    "TaskEvent",
    "TaskPlace",
    "TokenInfo",
    "Variable",
    "Variables",
]

LATER = {
    "library": ("Acl", "TokenInfo"),
    "jobs": (
        "Deployment",
        "Jobs",
        "Nodes",
        "Plan",
        "Registration",
        "Rollouts",
        "TaskEvent",
        "TaskPlace",
        "Variable",
        "Variables",
    ),
}


def __getattr__(name: str) -> Any:
    for module, names in LATER.items():
        if name in names:
            return getattr(import_module(f"{__name__}.{module}"), name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


class Nomad(Api):
    """A client for a Nomad agent: `Nomad("https://10.101.0.11:4646", token, ca_file)`."""

    token_header = "X-Nomad-Token"  # noqa: S105 - the name of a header
    index_header = "X-Nomad-Index"

    def _offer(self, http: Http) -> None:
        self.operator = Operator(http)
        self.state = State(http)

    @cached_property
    def acl(self) -> Acl:
        """Tokens and policies."""
        from bob.clients.nomad.library import Acl

        return Acl(self.http)

    @cached_property
    def jobs(self) -> Jobs:
        """Endpoints to plan, register and stop jobs."""
        from bob.clients.nomad.jobs import Jobs

        return Jobs(self.http)

    @cached_property
    def nodes(self) -> Nodes:
        """Endpoints to drain and purge client nodes."""
        from bob.clients.nomad.jobs import Nodes

        return Nodes(self.http)

    @cached_property
    def rollouts(self) -> Rollouts:
        """Endpoints to follow deployments."""
        from bob.clients.nomad.jobs import Rollouts

        return Rollouts(self.http)

    @cached_property
    def variables(self) -> Variables:
        from bob.clients.nomad.jobs import Variables

        return Variables(self.http)

    def leader(self) -> str:
        """Return the leader's "ip:4647" as the queried agent sees it, or "" if there is none."""
        try:
            answer = self.http.request("GET", "/v1/status/leader", params={"stale": ""})
        except Unreachable as error:
            if NO_LEADER in error.message:
                return ""
            raise
        return str(answer.json())

    def peers(self) -> frozenset[str]:
        """Return the "ip:4647" of each Raft peer. Like `leader`, this needs no token."""
        answer = self.http.request("GET", "/v1/status/peers", params={"stale": ""})
        return frozenset(answer.json() or ())
