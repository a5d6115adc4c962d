"""Renew certificates automatically before they expire.

A node that was down during a renewal gets new certificates as soon as it returns. That works only
until its old ones expire; after that, only `bob init` can renew them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from bob.operations.duty import Action, Do, Memory, Say, Submit
from bob.operations.record import Request
from bob.provision.certificates import RENEW_BEFORE
from bob.state.view import ClusterView
from bob.upkeep.rotation.certificates import NODES, note_end

INTERVAL = 3600.0
SCOPES = ("servers", "cluster")
DAY = 86400.0


class Certificates:
    """Rotate all certificates when the first is within `RENEW_BEFORE` (30 days) of expiry."""

    name = "certificates"
    interval = INTERVAL

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        if view.certificates_until is None:
            return (Do("record when the certificates expire", note_end),)
        told = tuple(_tell(view))
        if any(scope in view.held for scope in SCOPES):
            return told
        left = view.certificates_until - view.now
        if left <= RENEW_BEFORE.total_seconds():
            reason = f"a certificate expires in {left / DAY:.0f} days"
            return (Submit(Request("rotate", "certificates"), reason), *told)
        if back := [name for name in _late(view) if _there(view, name)]:
            request = Request("rotate", "certificates", {NODES: back})
            return (
                Submit(request, f"{', '.join(back)} missed the last certificate renewal"),
                *told,
            )
        return told


def _late(view: ClusterView) -> dict[str, float]:
    """Map each node that missed the last rotation to the time its certificates may expire."""
    ends = {name: spec.certificates_until for name, spec in view.specs.items()}
    return {name: end for name, end in ends.items() if end is not None}


def _there(view: ClusterView, name: str) -> bool:
    """Return whether the node is reachable. Gossip needs no certificate, so check Nomad too."""
    return view.alive(name) and name in view.nodes and view.nodes[name].ready


def _tell(view: ClusterView) -> Iterator[Say]:
    for name, end in _late(view).items():
        if _there(view, name) or not view.nomad_known:
            continue
        if end > view.now:
            days = f"{(end - view.now) / DAY:.0f} days"
            yield Say(f"{name} must be back on mgmt within {days}, when its certificates expire")
        else:
            yield Say(
                f"the certificates of {name} expired while it was down: bring it back, then run "
                "bob init -f cluster.yaml"
            )


DUTY = Certificates()
