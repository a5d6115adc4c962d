"""Write the settings everywhere, restart Nomad on the servers one at a time, note what was done.

Only Nomad's servers are restarted: a time to live that is too short for the number of nodes makes
a new leader take healthy nodes for lost. Consul's gossip works with settings that differ from agent
to agent; it gets the new ones at its next start.

bob/tuning    the settings as the files of the nodes have them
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
    """The settings of a cluster of so many nodes; equal for sizes that are treated alike."""
    return {"failover_heartbeat_ttl": failover_ttl(nodes), "gossip": gossip(nodes)}


class WriteSettings(Refresh):
    """A node that does not answer gets them with its next change."""

    title = "Write the settings to every node's configuration"


class RestartServers(Rolling):
    """All servers, also one that does not answer: it must not lead with the old settings."""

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
    """The last step, so that a change that was begun is ended."""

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
