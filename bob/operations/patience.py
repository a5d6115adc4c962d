"""A short wait for transient conditions that would cause a request to be refused."""

from __future__ import annotations

from collections.abc import Callable

from bob.errors import NotYet
from bob.operations.kind import Kind
from bob.operations.record import Request
from bob.state.view import ClusterView
from bob.waiting import Deadline, sleep

# Autopilot checks each server every 2 s; one late response marks it unhealthy until the next check.
MOMENT_SECONDS, LOOK_SECONDS = 15.0, 1.0


def once_fit(
    kind: Kind,
    request: Request,
    view: ClusterView,
    look: Callable[[], ClusterView],
    say: Callable[[str], object] = lambda text: None,
) -> ClusterView:
    """Wait briefly for transient objections to the request to clear, and return the view.

    Raises permanent errors at once, and `NotYet` if it outlasts the wait. The caller must still
    enforce the safety checks.
    """
    limit, told = Deadline(MOMENT_SECONDS), ""
    while True:
        try:
            kind.check(request, view)
            guards = [g for g in kind.guards(request, view) if g.name not in request.accepted]
            if not guards or not all(guard.may_pass for guard in guards) or limit.passed():
                return view
            reason = guards[0].reason
        except NotYet as error:
            if limit.passed():
                raise
            reason = error.message
        if told != reason:
            told = reason
            say(f"{told}: waiting for that to clear")
        sleep(LOOK_SECONDS)
        view = look()
