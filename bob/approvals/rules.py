"""Which kinds of request need approval where, and by whom."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from bob.clients.consul import Consul, Txn
from bob.errors import UsageError
from bob.identity import restrictions
from bob.identity.restrictions import CLOUD
from bob.identity.roles import MANAGERS, Role
from bob.keys import APPROVAL_RULES_KEY

MOST = 1000


class RequestKind(enum.StrEnum):
    """What can need approval: only what OpenStack's policies can hold back as well."""

    LAUNCH = "launch"
    RESIZE = "resize"
    DISK = "disk"
    DELETE = "delete"
    QUOTA = "quota"


@dataclass(frozen=True)
class Rule:
    """The approvers of a kind, in order. `scope` is "cloud", "department/ID" or "project/ID"."""

    kind: RequestKind
    scope: str
    name: str
    approvers: tuple[Role, ...]


def parse_approvers(text: str) -> tuple[Role, ...]:
    """Parse roles that are separated by commas. Raises `UsageError`."""
    names = text.replace(",", " ").split()
    if not names or len(set(names)) < len(names) or not set(names) <= set(MANAGERS):
        cure = f"List any of {', '.join(reversed(MANAGERS))}, each once, in their order."
        raise UsageError(f"{text!r} is not a list of approvers", cure=cure)
    return tuple(map(Role, names))


def approvers(
    rules: Iterable[Rule], kinds: Sequence[RequestKind], project: str, department: str
) -> tuple[Role, ...]:
    """Return who must approve a request, by the most specific rule of each of its kinds. Pure."""
    known = {(each.kind, each.scope): each.approvers for each in rules}
    scopes = f"project/{project}", f"department/{department}", CLOUD
    found = (next((known[kind, s] for s in scopes if (kind, s) in known), ()) for kind in kinds)
    return tuple(dict.fromkeys(role for each in found for role in each))


def read_all(consul: Consul) -> list[Rule]:
    """List the rules."""
    entry = consul.kv.get(APPROVAL_RULES_KEY)
    return [
        Rule(RequestKind(kind), scope, each["name"], tuple(map(Role, each["approvers"])))
        for kind, scopes in sorted((entry.json() if entry else {}).items())
        for scope, each in sorted(scopes.items())
    ]


def store(consul: Consul, rule: Rule) -> None:
    """Set a rule, for the console and OpenStack's APIs at once. Without approvers, remove it."""

    def change(known: dict[str, Any], txn: Txn) -> None:
        (own := known.setdefault(rule.kind.value, {})).pop(rule.scope, None)
        if rule.approvers:
            if sum(map(len, known.values())) >= MOST:
                raise UsageError(f"the limit is {MOST} rules", cure="Set them for departments.")
            own[rule.scope] = {"name": rule.name, "approvers": rule.approvers}
        restrictions.publish(txn, rule.kind, own)

    restrictions.edit(consul, APPROVAL_RULES_KEY, change)
