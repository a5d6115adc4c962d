"""A typed client for the HTTP API of one Consul datacenter.

The ACL module is imported lazily, so that read-only commands start quickly.
"""

from __future__ import annotations

from functools import cached_property
from typing import TYPE_CHECKING, Any

from bob.clients.api import Api
from bob.clients.consul.dialect import ACL_NOT_FOUND
from bob.clients.consul.entries import KvEntry
from bob.clients.consul.kv import Indexed, Kv
from bob.clients.consul.library import endpoints
from bob.clients.consul.session import Session, SessionGone, SessionInfo
from bob.clients.consul.state import (
    SERF_HEALTH,
    Agent,
    Catalog,
    CatalogNode,
    Check,
    Event,
    Keyring,
    Member,
    MemberStatus,
    Operator,
    ServiceInstance,
    UserEvent,
    failed_everywhere,
)
from bob.clients.consul.txn import Txn, TxnOperation, TxnResult
from bob.clients.http import Http, Refused, Unreachable

if TYPE_CHECKING:
    from bob.clients.consul.acl import (
        Acl,
        AuthMethod,
        BindingRule,
        Policy,
        Role,
        Token,
        TokenInfo,
    )

__all__ = [
    "SERF_HEALTH",
    "Acl",
    "Agent",
    "AuthMethod",
    "BindingRule",
    "Catalog",
    "CatalogNode",
    "Check",
    "Consul",
    "Event",
    "Indexed",
    "Keyring",
    "Kv",
    "KvEntry",
    "Member",
    "MemberStatus",
    "Operator",
    "Policy",
    "Role",
    "ServiceInstance",
    "Session",
    "SessionGone",
    "SessionInfo",
    "Token",
    "TokenInfo",
    "Txn",
    "TxnOperation",
    "TxnResult",
    "UserEvent",
    "failed_everywhere",
]

# Unlike most endpoints, this one checks the token only after the leader has caught up.
BARRIER = "/v1/catalog/nodes?consistent&node-meta=none:none"
RIGHTS = frozenset({"Acl", "AuthMethod", "BindingRule", "Policy", "Role", "Token", "TokenInfo"})


def __getattr__(name: str) -> Any:
    if name not in RIGHTS:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from bob.clients.consul import acl

    return getattr(acl, name)


def _refused_early(http: Http, path: str, refusal: Refused) -> bool:
    """Whether the token may have been rejected because a server was still replaying its Raft log.

    Only a leader that has caught up can tell. Without one, the refusal stands only for the agent's
    own endpoints, which work without a leader.
    """
    if ACL_NOT_FOUND not in refusal.message or path.startswith(("/v1/acl/", BARRIER)):
        return False
    try:
        http.request("GET", BARRIER)
    except Refused:
        return False
    except Unreachable:
        return not path.startswith("/v1/agent/")
    return True


class Consul(Api):
    """A client for a Consul agent: `Consul("https://10.101.0.11:8501", token, ca_file)`."""

    token_header = "X-Consul-Token"  # noqa: S105 - the name of a header
    index_header = "X-Consul-Index"

    def _offer(self, http: Http) -> None:
        self.agent = Agent(http)
        self.catalog = Catalog(http)
        self.event = Event(http)
        self.kv = Kv(http)
        self.session = Session(http)
        self.operator = Operator(http)
        http.refused_early = _refused_early

    @cached_property
    def acl(self) -> Acl:
        """Tokens, policies and roles."""
        from bob.clients.consul.acl import Acl

        return Acl(self.http)

    def leader(self) -> str:
        """Return the leader's "ip:8300" as the queried agent sees it, or "" if there is none."""
        return str(endpoints(self.http).any_server.status.leader())

    def txn(self) -> Txn:
        """Start a transaction; add operations, then call `commit()`."""
        return Txn(self.http)
