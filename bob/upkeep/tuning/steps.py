"""The steps of `tune`: write the settings, restart the Nomad servers in turn, record the result.

Only the Nomad servers are restarted, because a heartbeat TTL that is too short for the number of
nodes makes a new leader mark healthy nodes as down. Consul's gossip tolerates different settings on
different agents, which pick up the new ones at their next start.

`bob/tuning` holds the settings that are in the nodes' files.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from bob.errors import Permanent
from bob.keys import TUNING_KEY
from bob.members.servers.configure import TASK
from bob.members.servers.rolling import NODE_SECONDS, Rolling
from bob.members.servers.settle import Refresh
from bob.members.servers.step import ServerStep
from bob.operations.step import OperationContext
from bob.provision.agents import NOMAD_UNIT
from bob.provision.consul_config import gossip
from bob.provision.nomad_config import failover_ttl
from bob.state.view import ClusterView
from bob.waiting import Deadline

Settings = dict[str, Any]


def settings_for(nodes: int) -> Settings:
    """Return the settings for a cluster of this many nodes, which change only at thresholds."""
    return {"failover_heartbeat_ttl": failover_ttl(nodes), "gossip": gossip(nodes)}


class WriteSettings(Refresh):
    """Write the settings to every node. An unresponsive node gets them with its next change."""

    title = "Write the settings to every node's configuration"


class RestartServers(Rolling):
    """Restart Nomad on all servers, even unresponsive ones: none may lead with old settings."""

    name = "restart"
    title = "Restart Nomad on the servers, one at a time"
    timeout = 5 * NODE_SECONDS
    undone = "not restarted yet"

    def nodes(self, context: OperationContext, view: ClusterView) -> list[str]:
        return list(view.servers)

    def unsound(self, view: ClusterView) -> str:
        if "servers" in view.held:
            return "another operation is changing the servers"
        return super().unsound(view)

    def bring(
        self, context: OperationContext, view: ClusterView, names: Sequence[str], deadline: Deadline
    ) -> None:
        for name in names:
            context.say(f"restarting Nomad on {name}")
            limit = Deadline(NODE_SECONDS, deadline.clock)
            context.tasks.run(name, self.name, TASK, limit, {"restart": [NOMAD_UNIT]})


class NoteSettings(ServerStep):
    """Record the active settings. Runs last, so that an interrupted change is retried."""

    name = "note"
    title = "Record the active settings"

    def lack(self, context: OperationContext, view: ClusterView) -> str:
        return "" if view.tuning == _wanted(context) else "the recorded settings differ"

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        context.records.put(TUNING_KEY, json.dumps(_wanted(context), indent=2))


def _wanted(context: OperationContext) -> Settings:
    found = context.request.params.get("settings")
    if not isinstance(found, dict):
        raise Permanent("the operation has no settings", cure="This is a bug.")
    return found
