"""Adapt the heartbeat and gossip settings to the number of nodes.

The size thresholds are in `bob.provision`. Above each one, the servers must give nodes more time
after a leader change, or they mark healthy nodes as down.
"""

from __future__ import annotations

import json
from collections.abc import Sequence

from bob.keys import TUNING_KEY
from bob.operations.duty import Action, Do, Memory, Submit
from bob.operations.record import Request
from bob.operations.step import LeaderContext
from bob.state.view import ClusterView
from bob.upkeep.tuning.steps import settings_for

INTERVAL = 30.0
SCOPES = ("servers", "cluster")  # the duty waits while either is locked


class Heartbeats:
    """The duty that requests `tune` when the cluster crosses a size threshold.

    A cluster without recorded settings is new, so its files already match its size.
    """

    name = "heartbeats"
    interval = INTERVAL

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        nodes = len(view.cluster.nodes)
        wanted = settings_for(nodes)
        if view.tuning == wanted or any(scope in view.held for scope in SCOPES):
            return ()
        if view.tuning is None:

            def note(context: LeaderContext) -> None:
                context.records.put(TUNING_KEY, json.dumps(wanted, indent=2))

            return (Do("record the settings that depend on the number of nodes", note),)
        request = Request("tune", view.cluster.name, {"settings": wanted})
        return (Submit(request, f"the cluster now has {nodes} nodes"),)


DUTY = Heartbeats()
