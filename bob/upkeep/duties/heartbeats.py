"""Heartbeats and gossip follow the number of nodes.

Thresholds are in `bob.provision`: beyond one of them the servers must give nodes more time after a
change of leader, or they take healthy ones for lost.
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
SCOPES = ("servers", "cluster")  # nothing is begun beside a change of these


class Heartbeats:
    """See the module. A cluster without a note is young: its files were made for its size."""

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
