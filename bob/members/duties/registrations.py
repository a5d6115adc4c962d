"""Reconcile the node and server registrations in Nomad and Consul.

- A reinstalled node has two ids in Nomad. The old one is purged once the new one is ready.
- A node in maintenance is kept ineligible, even after it re-registers.
- A former server is deregistered from the `consul` service in Consul's catalog. No agent does this
  (measured), so clients that find servers by DNS would keep trying it.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from bob.clients.nomad import Node
from bob.clients.nomad.state import DOWN
from bob.operations.duty import Action, Do, Memory
from bob.operations.step import LeaderContext
from bob.state.view import MAINTENANCE, ClusterView
from inventory import NetworkName

INTERVAL = 10.0
QUIET_SECONDS = 30.0  # delay after a server change, so that its own cleanup has finished
CONSUL, NOMAD = "consul", "nomad"  # the service names that servers register under


class Registrar:
    """The registration duty. Skips nodes that an operation has locked."""

    name = "registrations"
    interval = INTERVAL

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        if not view.nomad_known or "cluster" in view.held:
            return ()
        free = {name for name in view.nodes if f"node/{name}" not in view.held}
        found: list[Action] = [
            Do(
                f"remove the registration that {node.name} had before it was reinstalled",
                partial(_forget, node),
            )
            for node in view.former_nodes
            if node.name in free and node.status == DOWN and view.nodes[node.name].ready
        ]
        found += [
            Do(f"keep {name} ineligible: it is in maintenance", partial(_keep_off, node))
            for name, node in view.nodes.items()
            if name in free
            and name in view.specs
            and view.specs[name].state == MAINTENANCE
            and node.eligible
        ]
        if _servers_changed(view, now, memory):
            clients = frozenset(view.clients)
            strike = partial(_strike, clients, memory)
            found.append(Do("look for stale server registrations", strike))
        return found


def _servers_changed(view: ClusterView, now: float, memory: Memory) -> bool:
    """Return True once after each server change, and once on a new leader, which saw none."""
    picture = tuple(
        (network.value, name)
        for network, members in sorted(view.members.items())
        for name in sorted(members)
        if members[name].server
    )
    if memory.get("servers") != picture:
        memory.update(servers=picture, since=now, struck=False)
    if memory["struck"] or now - memory["since"] < QUIET_SECONDS or "servers" in view.held:
        return False
    memory["struck"] = True
    return True


def _strike(clients: frozenset[str], memory: Memory, context: LeaderContext) -> None:
    """Deregister the server services of `clients`, unless gossip still lists them as servers.

    If a network does not respond, the next pass retries.
    """
    memory["struck"] = False
    for network, consul in context.networks.items():
        servers = {member.name for member in consul.agent.members() if member.server}
        services = (CONSUL, NOMAD) if network is NetworkName.MGMT else (CONSUL,)
        for service in services:
            for instance in consul.catalog.service(service):
                if instance.node in clients - servers:
                    consul.catalog.deregister_service(instance.node, instance.id)
    memory["struck"] = True


def _forget(node: Node, context: LeaderContext) -> None:
    context.nomad.nodes.purge(node.id)


def _keep_off(node: Node, context: LeaderContext) -> None:
    context.nomad.nodes.set_eligible(node.id, False)


DUTY = Registrar()
