"""Rotate the tokens: generate new ones, attach policies, roll them out, revoke the old ones.

`bob/secret/rotation/tokens` holds the operation id and the generation that it creates.

The operators' tokens (`operator`, `requests`) are regenerated too, but the robot leaves the old
ones valid. The workstation that runs `bob rotate tokens` revokes them after fetching the new ones.
"""

from __future__ import annotations

import json

from bob.clients.consul import Token
from bob.keys import ROTATIONS
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.provision.access import consul_access
from bob.provision.renewing import outdated_accessors, renewed
from bob.provision.secrets import Secrets, new_token
from bob.state.cluster_records import ClusterRecords
from bob.state.operator_context import Context
from bob.state.view import ClusterView
from bob.upkeep.rotation.absence import RETURN_SECONDS, accepted, await_everybody, keeping_vms
from bob.upkeep.rotation.roll_out import RollOut
from bob.waiting import Deadline

MARK = f"{ROTATIONS}tokens"


class MakeTokens(Step[OperationContext]):
    """Generate new tokens. Records their generation first, so a new leader does not add another."""

    name = "make"
    title = "Generate new tokens"

    def probe(self, context: OperationContext) -> Probe:
        wanted = _noted(context)
        made = wanted is not None and context.records.secrets().generation >= wanted
        return DONE if made else needed("the tokens are from the previous generation")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        wanted = _noted(context)
        if wanted is None:
            wanted = context.records.secrets().generation + 1
            document = {"operation": context.operation.id, "generation": wanted}
            context.records.put(MARK, json.dumps(document))

        def change(known: Secrets) -> Secrets:
            return known if known.generation >= wanted else renewed(known, new_token)

        context.records.change_secrets(change)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        """Make the new tokens valid, as they stay recorded and nodes and operators get them."""
        Grant().apply(context, deadline)


class Grant(Step[OperationContext]):
    """Create the new tokens in Consul with their policies. The old ones stay valid for now."""

    name = "grant"
    title = "Attach the policies to the new tokens"

    def probe(self, context: OperationContext) -> Probe:
        for network, consul in context.networks.items():
            wanted = {t.accessor_id for t in _tokens(context)[network.value]}
            if missing := wanted - consul.acl.accessors():
                return needed(f"{network.value} lacks {len(missing)} tokens")
        return DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        for network, consul in context.networks.items():
            for token in _tokens(context)[network.value]:
                consul.acl.ensure_token(token)


class ToEverybody(RollOut):
    """A rollout that waits for down nodes, which would otherwise return with revoked tokens."""

    def nodes(self, context: OperationContext, view: ClusterView) -> list[str]:
        """Return all nodes, unless the operator has accepted skipping those that are down.

        A host that would kill its VMs is never skipped.
        """
        if not accepted(context):
            return list(view.specs)
        spared = keeping_vms(view) if self.ends_leases(view) else ()
        return [*super().nodes(context, view), *spared]

    def ends_leases(self, view: ClusterView) -> bool:
        """Return whether a skipped node would be unable to renew its lease afterwards."""
        return view.cluster.compute_ha is not None

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        await_everybody(context, Deadline(RETURN_SECONDS, deadline.clock))
        super().apply(context, deadline)


class TakeAway(Step[OperationContext]):
    """Revoke the old agent tokens. This locks out skipped nodes, as the safety check warned."""

    name = "take-away"
    title = "Revoke the old tokens"

    def probe(self, context: OperationContext) -> Probe:
        left = sum(len(found) for found in _outdated(context).values())
        return needed(f"{left} old tokens") if left else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        found = _outdated(context)
        for network, consul in context.networks.items():
            for accessor in found[network.value]:
                consul.acl.delete_token(accessor)


STEPS = (MakeTokens(), Grant(), ToEverybody(), TakeAway())


def _noted(context: OperationContext) -> int | None:
    """Return the token generation that this operation creates, or None if not yet recorded."""
    entry = context.consul.kv.get(MARK)
    document = entry.json() if entry else {}
    if document.get("operation") != context.operation.id:
        return None
    return int(document["generation"])


def _tokens(context: OperationContext) -> dict[str, tuple[Token, ...]]:
    cluster, secrets = context.records.cluster(), context.records.secrets()
    servers = context.view().servers
    return {
        network.value: consul_access(cluster, network, servers, secrets).tokens
        for network in context.networks
    }


def _outdated(context: OperationContext) -> dict[str, frozenset[str]]:
    """Return the accessor ids of the old agent tokens that are not yet revoked, by network."""
    cluster, secrets = context.records.cluster(), context.records.secrets()
    servers = context.view().servers
    return {
        network.value: consul.acl.accessors()
        & outdated_accessors(cluster, network, servers, secrets, people=False)
        for network, consul in context.networks.items()
    }


def take_old_away(context: Context) -> None:
    """Revoke the old operator tokens, using this workstation's management tokens.

    `context` must already hold the new ones. Other workstations fetch them automatically, as long
    as their management token is valid.
    """
    secrets = context.secrets()
    servers = tuple(node.name for node in context.servers)
    for network in context.networks:
        consul = context.management(network)
        if network is context.networks[0]:
            cluster = ClusterRecords(consul).cluster()
        old = outdated_accessors(cluster, network, servers, secrets, people=True)
        for accessor in old & consul.acl.accessors():
            consul.acl.delete_token(accessor)
