"""Keep the workstation's files for a cluster up to date as nodes, roles and tokens change.

Usually nothing has changed. That case only reads a few KV entries and compares their raw bytes,
because their models take longer to import than a quick command may run.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from contextlib import closing
from typing import TYPE_CHECKING

from bob import logs
from bob.clients.consul import Consul, KvEntry
from bob.clients.http import Untrusted
from bob.errors import BobError
from bob.keys import CA_ROTATION_KEY, CLUSTER_KEY, NODES, SECRETS_KEY
from bob.paths import locked, read_private, write_private
from bob.state.operator_context import (
    INVENTORY_FILE,
    SECRETS_FILE,
    Context,
    inventory_content,
    kept_inventory,
)
from inventory import NetworkName

if TYPE_CHECKING:
    from bob.provision.secrets import Secrets
    from inventory import Cluster, Node

SECONDS = 2.5  # timeout per read; short, because a command can run without the refresh
SEEN_FILE = "seen"
"""Holds a digest of the KV entries last read and of the files derived from them."""


def refresh(context: Context) -> Context:
    """Update the cluster's local files and return the resulting context.

    Best effort: anything that cannot be read stays unchanged, and the command continues.
    """
    try:
        return _refreshed(context)
    except (BobError, OSError, ValueError) as error:
        logs.get().warning("not refreshed", error=str(error))
        return context


def merged_inventory(kept: Cluster | None, recorded: Cluster) -> Cluster:
    """Merge the workstation's own settings into the cluster's inventory.

    These are the SSH settings, the toolchain and the BMC passwords.
    """
    if kept is None:  # a proxy command from the cluster must not run on the workstation
        return recorded.model_copy(update={"ssh": recorded.ssh.with_proxy({})})
    known = {node.name: node for node in kept.nodes}
    nodes = tuple(_with_login(node, known.get(node.name)) for node in recorded.nodes)
    own = {"ssh": kept.ssh, "toolchain": kept.toolchain, "nodes": nodes}
    return recorded.model_copy(update=own)


def merged_secrets(kept: Secrets, recorded: Secrets) -> Secrets:
    """Merge the cluster's secrets with local ones that it has not recorded yet.

    `bob init` generates the secrets of new nodes on the workstation before the cluster has them.
    """
    from inventory.values import FrozenMapping

    merged = {
        name: FrozenMapping({**old, **new}) if isinstance(new, Mapping) else new
        for (name, old), (_, new) in zip(kept, recorded, strict=True)
        if new is not None
    }
    return kept.model_copy(update=merged)


def _refreshed(context: Context) -> Context:
    urls = [context.consul_url(node) for node in context.servers]
    token = context.tokens().consul_management[NetworkName.MGMT]
    consul = Consul.any(urls, token, context.consul_ca_file, SECONDS)
    try:
        rotation = consul.kv.list(CA_ROTATION_KEY)
    except Untrusted:
        if not _fetch_ca(context):
            raise
        rotation = consul.kv.list(CA_ROTATION_KEY)
    said = [entry for key in (CLUSTER_KEY, NODES, SECRETS_KEY) for entry in consul.kv.list(key)]
    said += rotation
    if read_private(context.folder / SEEN_FILE) == _digest(context, said):
        return context
    if rotation:
        from bob.state import operator_cas

        operator_cas.from_consul(context, consul)
    found = _merged(context, consul)
    if found is not None:
        write_private(context.folder / SEEN_FILE, _digest(context, said), durable=False)
    return found or context


def _fetch_ca(context: Context) -> bool:
    from bob.clients.ssh import make_fleet
    from bob.state import operator_cas

    with closing(make_fleet(context.inventory(), context.folder)) as fleet:
        return operator_cas.from_hosts(context, fleet)


def _digest(context: Context, said: Iterable[KvEntry]) -> bytes:
    parts = [context.content()]
    parts += [read_private(context.folder / n) or b"" for n in (INVENTORY_FILE, SECRETS_FILE)]
    parts += [part for entry in said for part in (entry.key.encode(), entry.value)]
    return hashlib.sha256(b"\0".join(parts)).hexdigest().encode()


def _merged(context: Context, consul: Consul) -> Context | None:
    """Update the local files from Consul and return the new context, or None if that is unsafe."""
    from bob.provision.secrets import dump
    from bob.state.cluster_records import ClusterRecords
    from bob.state.view import SERVER

    records = ClusterRecords(consul)
    cluster = records.cluster()
    servers = [name for name, spec in records.nodes().items() if spec.role == SERVER]
    if cluster.name != context.cluster or not servers:
        return None
    with locked(context.folder):
        own, recorded = context.secrets(), records.secrets()
        if recorded.generation < own.generation:
            return None  # during a restore, only the workstation has the agents' tokens
        merged = merged_inventory(kept_inventory(context.folder), cluster)
        _replace(context, INVENTORY_FILE, inventory_content(merged))
        _replace(context, SECRETS_FILE, dump(merged_secrets(own, recorded)))
    found = Context.of(cluster, servers)
    if found != context:
        found.write()
        logs.get().info("refreshed", servers=servers, nodes=[node.name for node in found.nodes])
    return found


def _replace(context: Context, name: str, content: bytes) -> None:
    path = context.folder / name
    if read_private(path) != content:
        write_private(path, content)


def _with_login(node: Node, kept: Node | None) -> Node:
    if kept is None or kept.bmc is None or node.bmc is None:
        return node
    if kept.bmc.login() != node.bmc.login():
        return node
    return node.model_copy(update={"bmc": kept.bmc})
