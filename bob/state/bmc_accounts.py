"""The BMC credentials that the compute HA leader uses, stored as a secret in Consul KV.

bob/secret/parts/computeha/bmc    {node: the fields of `Bmc.login`, and password}

Only the workstation has the password files and environment variables. It reads them and writes the
key with its management token, so passwords never appear in an argument, a request or an operation
record.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from bob.clients.consul import Consul, KvEntry
from bob.errors import PreflightRefused
from bob.keys import HA_BMC_ACCOUNTS_KEY
from bob.state.cluster_records import ClusterRecords
from bob.state.operator_context import Context
from inventory import Node, PasswordUnavailable
from inventory.names import COMPUTE

Account = Mapping[str, Any]
Accounts = dict[str, Account]
CURE = "Put its password where the inventory expects it, or correct the inventory."


def known(consul: Consul) -> Accounts:
    """Return the accounts stored in the cluster, by node."""
    return _parse(consul.kv.get(HA_BMC_ACCOUNTS_KEY))


def unreadable(nodes: Iterable[Node]) -> dict[str, str]:
    """Map each compute node whose BMC password cannot be read locally to the reason."""
    return _read(nodes)[1]


def wanted(nodes: Iterable[Node], before: Mapping[str, Account]) -> Accounts:
    """Return the accounts of all compute nodes in `nodes` that have a BMC.

    If a password is not available locally, the one in `before` is kept, provided that the BMC and
    user are unchanged. Raises `PreflightRefused` if there is neither.
    """
    nodes = tuple(nodes)
    found, reasons = _read(nodes)
    for node in nodes:
        old = before.get(node.name)
        if node.name in reasons and node.bmc and old and _same_login(node.bmc.login(), old):
            found[node.name] = node.bmc.login() | {"password": old["password"]}
            del reasons[node.name]
    if reasons:
        lines = "\n  ".join(f"{name}: {reason}" for name, reason in reasons.items())
        raise PreflightRefused(f"compute HA needs the BMC credentials:\n  {lines}", cure=CURE)
    return found


def new(context: Context, nodes: Iterable[Node]) -> Accounts:
    """Return the `wanted` accounts that are new or changed. Runs on the workstation."""
    before = known(context.management())
    found = wanted(nodes, before)
    return {name: found[name] for name in changed(found, before)}


def changed(found: Mapping[str, Account], before: Mapping[str, Account]) -> list[str]:
    """Return the nodes whose account is missing from `before` or differs from it."""
    return [name for name, account in found.items() if before.get(name) != account]


def remember(records: ClusterRecords, found: Mapping[str, Account]) -> None:
    """Store these accounts, and keep all others."""
    _change(records, lambda accounts: accounts | dict(found))


def replace(records: ClusterRecords, found: Mapping[str, Account]) -> None:
    """Store these accounts, and remove all others."""
    _change(records, lambda _: dict(found))


def forget(records: ClusterRecords, node: str) -> None:
    """Delete a node's account."""
    _change(records, lambda accounts: {k: v for k, v in accounts.items() if k != node})


def _change(records: ClusterRecords, change: Callable[[Accounts], Accounts]) -> None:
    def changed(entry: KvEntry | None) -> bytes | str | None:
        before = _parse(entry)
        after = change(before)
        if after == before:
            return entry.value if entry else None
        return json.dumps(after, indent=2) if after else None

    records.change(HA_BMC_ACCOUNTS_KEY, changed)


def _parse(entry: KvEntry | None) -> Accounts:
    found: Accounts = entry.json() if entry else {}
    return found


def _read(nodes: Iterable[Node]) -> tuple[Accounts, dict[str, str]]:
    """Read the local passwords. Return the accounts, and an error for each node that failed."""
    found: Accounts = {}
    reasons = {}
    for node in nodes:
        if node.bmc is None or COMPUTE not in node.roles:
            continue
        try:
            found[node.name] = node.bmc.login() | {"password": node.bmc.read_password()}
        except PasswordUnavailable as error:
            reasons[node.name] = str(error)
    return found, reasons


def _same_login(one: Account, other: Account) -> bool:
    return all(one[key] == other.get(key) for key in ("address", "port", "user"))
