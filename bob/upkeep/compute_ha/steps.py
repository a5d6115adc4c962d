"""The steps that enable, reconfigure or disable compute HA when `compute_ha` changes."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence

from bob.keys import HA_KEYS, HA_PAUSE_KEY, HA_SECRETS
from bob.members.servers.configure import TASK, daemons
from bob.members.servers.rolling import NODE_SECONDS
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.provision import access
from bob.provision.access import consul_access
from bob.provision.secrets import complete
from bob.state.node_material import encode_files, wanted_files
from bob.state.view import ClusterView
from bob.upkeep.rotation.tokens import ToEverybody
from bob.waiting import Deadline


class Equip(Step[OperationContext]):
    """Create the ACLs before any daemon starts: a host that cannot renew its lease kills VMs."""

    name = "equip"
    title = "Create the secrets and ACLs of computeha on every network"

    def probe(self, context: OperationContext) -> Probe:
        cluster, secrets = context.records.cluster(), context.records.secrets()
        if cluster.compute_ha is None:
            paused = context.consul.kv.get(HA_PAUSE_KEY) is not None
            return (
                DONE
                if paused or not context.consul.kv.keys(HA_KEYS)
                else needed("it is in act mode")
            )
        if complete(secrets, cluster) != secrets:
            return needed("some nodes have no secrets")
        servers = context.view().servers
        for network, consul in context.networks.items():
            access = consul_access(cluster, network, servers, secrets)
            if missing := {token.accessor_id for token in access.tokens} - consul.acl.accessors():
                return needed(f"{network.value} lacks {len(missing)} tokens")
        return DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        """Create the secrets and ACLs, or pause compute HA if it is being disabled.

        The pause keeps the hosts whose daemons stop first from being treated as failed.
        """
        cluster = context.records.cluster()
        if cluster.compute_ha is None:
            pause = {"who": "bob", "why": "compute HA is being disabled"}
            context.records.put(HA_PAUSE_KEY, json.dumps(pause))
            return
        secrets = context.records.change_secrets(lambda known: complete(known, cluster))
        servers = context.view().servers
        for network, consul in context.networks.items():
            access = consul_access(cluster, network, servers, secrets)
            for policy in access.policies:
                consul.acl.ensure_policy(policy)
            for token in access.tokens:
                consul.acl.ensure_token(token)


class BringDaemons(ToEverybody):
    """Roll out the settings, restarting only computeha and the healthcheck that monitors it."""

    title = "Roll it out to every node, one server at a time"

    def ends_leases(self, view: ClusterView) -> bool:
        """Return whether compute HA is being disabled, so that `Withdraw` revokes the tokens."""
        return view.cluster.compute_ha is None

    def bring(
        self, context: OperationContext, view: ClusterView, names: Sequence[str], deadline: Deadline
    ) -> None:
        context.say(f"compute HA on {', '.join(names)}")
        cluster = context.records.cluster()
        for name in names:
            files = wanted_files(context.consul, context.records, name, view.servers)
            args = daemons(cluster, name, view.servers)
            context.tasks.start(name, self.name, TASK, args, encode_files(files))
        for name in names:
            context.tasks.wait(name, self.name, Deadline(NODE_SECONDS, deadline.clock))


class Withdraw(Step[OperationContext]):
    """Delete the ACLs, records and secrets of a disabled compute HA, once its daemons stopped."""

    name = "withdraw"
    title = "Remove unused ACLs, records and secrets"

    def probe(self, context: OperationContext) -> Probe:
        if context.records.cluster().compute_ha is not None:
            return DONE
        left = list(_left(context))
        return needed(f"there are {', '.join(left)}") if left else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        cluster, secrets = context.records.cluster(), context.records.secrets()
        servers = context.view().servers
        for network, consul in context.networks.items():
            for policy in consul_access(cluster, network, servers, secrets).policies:
                consul.acl.ensure_policy(policy)
            for node in cluster.nodes:
                for accessor in access.surplus(cluster, network, node.name, servers, secrets):
                    consul.acl.delete_token(accessor)
            consul.kv.delete(HA_KEYS, recurse=True)
        context.records.delete_tree(HA_SECRETS)


STEPS = (Equip(), BringDaemons(), Withdraw())


def _left(context: OperationContext) -> Iterator[str]:
    cluster, secrets = context.records.cluster(), context.records.secrets()
    servers = context.view().servers
    for network, consul in context.networks.items():
        if consul.kv.keys(HA_KEYS):
            yield f"records on {network.value}"
        useless = [
            access.surplus(cluster, network, node.name, servers, secrets) for node in cluster.nodes
        ]
        if consul.acl.accessors().intersection(frozenset().union(*useless)):
            yield f"tokens on {network.value}"
    if context.consul.kv.keys(HA_SECRETS):
        yield "logins"
