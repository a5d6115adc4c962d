"""A typed client for Nomad's HTTP API.

Modules with write endpoints are imported lazily, so that read-only commands start quickly.
"""

from __future__ import annotations

from functools import cached_property
from http import HTTPStatus
from importlib import import_module
from typing import TYPE_CHECKING, Any

from bob.clients.api import Api
from bob.clients.http import NO_LEADER, Http, Refused, Unreachable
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

OWN_TOKEN = "/v1/acl/token/self"  # noqa: S105 - a path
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


def _knows_token(http: Http, *, stale: bool) -> bool:
    """Whether the leader knows this client's token, or with `stale`, the queried server."""
    try:
        http.request("GET", OWN_TOKEN, params={"stale": ""} if stale else {})
    except Refused:
        return False
    return True


def _refused_early(http: Http, path: str, refusal: Refused) -> bool:
    """Whether the token may have been rejected because the server had not replayed its Raft log."""
    if refusal.status != HTTPStatus.FORBIDDEN or path == OWN_TOKEN:
        return False
    try:
        return not _knows_token(http, stale=True) and _knows_token(http, stale=False)
    except Unreachable:
        return True


class Nomad(Api):
    """A client for a Nomad agent: `Nomad("https://10.101.0.11:4646", token, ca_file)`."""

    token_header = "X-Nomad-Token"  # noqa: S105 - the name of a header
    index_header = "X-Nomad-Index"

    def _offer(self, http: Http) -> None:
        self.operator = Operator(http)
        self.state = State(http)
        http.refused_early = _refused_early
        # A server checks the token before it waits for a leader, so it may have caught up by now.
        http.confirms_denials = True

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
