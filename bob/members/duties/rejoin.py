"""Nomad's agent starts anew on a host that is there, while Nomad stays without it.

See `bob.members.operations.rejoin` for how that comes about. A host in maintenance is in
somebody's hands.
"""

from __future__ import annotations

from collections.abc import Sequence

from bob.operations.duty import Action, Memory, Submit
from bob.operations.record import Request
from bob.state.view import MEMBER, ClusterView

INTERVAL = 60.0
PATIENCE = 600.0  # one that starts, or comes back from a cut, is heard within a minute
SINCE = "since"


class Rejoin:
    """See the module. `memory` has since when each is missed, or when its last turn was."""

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
    """Gossip hears the node, Nomad does not, and nobody works on it."""
    heard = name in view.nodes and view.nodes[name].ready
    idle = view.specs[name].state == MEMBER and f"node/{name}" not in view.held
    return idle and not heard and view.alive(name)


DUTY = Rejoin()
