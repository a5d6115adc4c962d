"""Restart the Nomad agent on a host that is alive but stays down in Nomad.

See `bob.members.operations.rejoin` for the cause. Hosts in maintenance are left to the operator.
"""

from __future__ import annotations

from collections.abc import Sequence

from bob.operations.duty import Action, Memory, Submit
from bob.operations.record import Request
from bob.state.view import MEMBER, ClusterView

INTERVAL = 60.0
PATIENCE = 600.0  # after a start or a partition, heartbeats normally arrive within a minute
SINCE = "since"


class Rejoin:
    """The rejoin duty. `memory` records when each node went missing or was last restarted."""

    name = "rejoin"
    interval = INTERVAL

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        if not view.nomad_known or not view.nomad.leader:
            return ()
        before: dict[str, float] = memory.get(SINCE, {})
        missed = {name: before.get(name, now) for name in view.specs if _missed(view, name)}
        memory[SINCE] = missed
        late = [name for name, since in missed.items() if now - since >= PATIENCE]
        if not late or "rejoin" in view.held:
            return ()
        name = min(late, key=lambda each: (missed[each], each))
        missed[name] = now
        return (
            Submit(Request("rejoin", name), f"{name} is up, but Nomad gets no heartbeat from it"),
        )


def _missed(view: ClusterView, name: str) -> bool:
    """Return whether a member is alive in gossip, not ready in Nomad, and not locked."""
    heard = name in view.nodes and view.nodes[name].ready
    idle = view.specs[name].state == MEMBER and f"node/{name}" not in view.held
    return idle and not heard and view.alive(name)


DUTY = Rejoin()
