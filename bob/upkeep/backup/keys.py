"""Preserve the nodes' current tokens and gossip keys across a restore.

They may have been rotated since the backup. The agents have only the current ones, so a restored
Consul must accept those and reject the old ones. This is done for each network before the next is
restored, because a compute node that cannot renew its lease on any network kills its VMs.

What `current` and `retention` list is preserved too. Until the restore completes, all this is kept
in `before-restore.json` in the cluster's state directory.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from http import HTTPStatus

from bob.clients.consul import Acl, Token
from bob.clients.http import Refused
from bob.errors import Permanent, Temporary, UsageError
from bob.keys import AGENT_CAS, CLUSTER_KEY, LEADER_KEY, SECRETS_KEY
from bob.paths import read_private
from bob.provision.access import consul_access, workload_access
from bob.provision.certificates import KeyPair
from bob.provision.renewing import outdated_accessors
from bob.provision.secrets import Secrets, dump, parse
from bob.state.cluster_records import ClusterRecords
from bob.state.operator_context import Context
from bob.state.operator_refresh import merged_secrets
from bob.state.view import SERVER
from bob.upkeep.backup import current, retention
from bob.upkeep.recover.context import inventory_of
from bob.waiting import wait_for
from inventory import Cluster, NetworkName

SECONDS = 60.0  # a restored Raft cluster holds a new election
BEFORE = "before-restore.json"


def before(context: Context, last_index: int) -> tuple[Cluster, Secrets, bytes]:
    """Return the pre-restore inventory and secrets, and the content for the `BEFORE` file.

    After an interrupted run, the workstation may have fetched the backup's versions, so those in
    `BEFORE` take precedence. Later writes to Consul still win: only they have an index above both
    the saved one and `last_index`, the highest in the backup. Raises `UsageError` if `BEFORE` is
    damaged.
    """
    path, present = context.folder / BEFORE, context.secrets()
    found = {
        CLUSTER_KEY: inventory_of(context.folder).model_dump_json(by_alias=True),
        SECRETS_KEY: dump(present).decode(),
    }
    kv = context.management().kv
    entries = {key: kv.get(key) for key in found}
    for record in current.records(context.management()):
        entries[record.key], found[record.key] = record, record.value.decode()
    for key, setting in retention.settings(context.management()).items():
        entries[key], found[key] = setting, setting.value.decode() if setting else ""
    try:
        kept = json.loads(read_private(path) or b"{}")
        if kept:
            former = parse(kept[SECRETS_KEY]["content"].encode(), str(path))
            if former.generation < present.generation:  # abandoned restore; tokens rotated since
                kept = {}
        for key, entry in entries.items():
            index = entry.modify_index if entry else 0
            if key not in kept or index > kept[key]["index"]:
                kept[key] = {"index": index, "content": found[key]}
            kept[key]["index"] = max(kept[key]["index"], last_index)
        inventory = Cluster.model_validate_json(kept[CLUSTER_KEY]["content"])
        secrets = parse(kept[SECRETS_KEY]["content"].encode(), str(path))
    except (ValueError, TypeError, KeyError):  # hide the message, which may contain secrets
        raise UsageError(
            f"{path} is damaged: it holds the agents' keys from before an interrupted restore",
            cure="Put back copies of secrets.json and inventory.json from before that restore if "
            "they have changed since; then delete it.",
        ) from None
    return inventory, secrets, json.dumps(kept).encode()


def _saved(document: bytes, wanted: Callable[[str], bool]) -> dict[str, str]:
    return {key: kept["content"] for key, kept in json.loads(document).items() if wanted(key)}


def prevent_deletions(context: Context, document: bytes) -> None:
    """Write back the retention, environments and Kubernetes records of `before`. Idempotent.

    Call this right after the snapshot is restored. It first ends the robot's term, so that nothing
    that the robot has derived from the old records is written later.
    """
    records = _saved(document, lambda key: key.startswith(current.OF_PROJECTS))
    settings = _saved(document, lambda key: key.startswith(retention.PREFIXES))
    if not (records or settings):
        return
    consul = context.management()

    def write() -> None:
        if (lock := consul.kv.get(LEADER_KEY)) and lock.session:
            consul.session.destroy(lock.session)
        for key, content in records.items():
            consul.kv.put(key, content)
        retention.reapply(consul, settings)

    _retry(write, "the current retention and records of projects on mgmt")


def keep_records(context: Context, document: bytes) -> None:
    """Write back the disk and CA records that `before` saved. Idempotent."""
    others = (*current.OF_PROJECTS, *retention.PREFIXES)
    records = _saved(
        document, lambda key: key not in (CLUSTER_KEY, SECRETS_KEY) and not key.startswith(others)
    )

    def write() -> None:
        for key, content in records.items():
            context.management().kv.put(key, content)
        if bundle := records.get(f"{AGENT_CAS['nomad']}.pem"):
            workloads = workload_access(KeyPair(bundle.encode(), b""))
            context.management().acl.ensure_auth_method(workloads.auth_method)

    _retry(write, "the current disk records on mgmt")


def _retry(write: Callable[[], None], what: str) -> None:
    """Repeat a write until the restored Consul takes it. Raises `DeadlinePassed`."""

    def written() -> bool:
        try:
            write()
        except Temporary:
            return False
        except Refused as refusal:
            if refusal.status != HTTPStatus.FORBIDDEN:
                raise
            return False  # a new leader has not created the management token yet
        return True

    wait_for(written, what=what, deadline=SECONDS)


def some_are_old(context: Context, present: Cluster, secrets: Secrets) -> bool:
    """Return whether Consul still accepts old agent tokens, which agents may then be using.

    Returns False after an interrupted restore, where old tokens come from the backup and prove
    nothing.
    """
    if (context.folder / BEFORE).exists():
        return False
    servers = tuple(node.name for node in context.servers)
    old = outdated_accessors(present, NetworkName.MGMT, servers, secrets, people=False)
    return bool(old & context.management().acl.accessors())


def keep_present(
    context: Context, network: NetworkName, present: Cluster, secrets: Secrets
) -> None:
    """Make a network accept these secrets and no older ones. Idempotent.

    `present` and `secrets` date from before the restore. Call this for mgmt first, because it holds
    the cluster's records.
    """
    what = f"the current tokens on {network.value}"
    _retry(lambda: _keep(context, network, present, secrets), what)


def _keep(context: Context, network: NetworkName, present: Cluster, known: Secrets) -> None:
    consul, records = context.management(network), ClusterRecords(context.management())
    secrets = records.change_secrets(lambda kept: merged_secrets(kept, known))
    cluster = records.change_cluster(lambda kept: _with_present(kept, present))
    servers = tuple(name for name, spec in records.nodes().items() if spec.role == SERVER)
    access = consul_access(cluster, network, servers, secrets)
    # Delete first: for a node removed since the backup, the new token reuses the old one's secret.
    for accessor in _former(cluster, network, servers, secrets) & consul.acl.accessors():
        consul.acl.delete_token(accessor)
    for policy in access.policies:
        consul.acl.ensure_policy(policy)
    for token in access.tokens:
        _ensure(consul.acl, token)


def _with_present(kept: Cluster, present: Cluster) -> Cluster:
    """Return the restored inventory with the current versions, disks and compute HA setting."""
    disks = {node.name: node.disks for node in present.nodes}
    nodes = tuple(
        node.model_copy(update={"disks": disks.get(node.name) or node.disks}) for node in kept.nodes
    )
    running = {"compute_ha": present.compute_ha, "versions": present.versions, "nodes": nodes}
    return kept.model_copy(update=running)


def _former(
    cluster: Cluster, network: NetworkName, servers: tuple[str, ...], secrets: Secrets
) -> frozenset[str]:
    """Return the token accessor ids of all earlier generations, as the backup may be from any."""
    agents, people = (
        outdated_accessors(
            cluster, network, servers, secrets, people=people, remembered=secrets.generation
        )
        for people in (False, True)
    )
    return agents | people


def _ensure(acl: Acl, token: Token) -> None:
    """Create a token, replacing one with another secret if its node has since been re-added."""
    try:
        acl.ensure_token(token)
    except Refused:
        raise
    except Permanent:
        acl.delete_token(token.accessor_id)
        acl.ensure_token(token)
