"""A request waits a moment for a refusal that may clear by itself."""

from __future__ import annotations

from collections.abc import Callable

from bob.errors import NotYet
from bob.operations.kind import Kind
from bob.operations.record import Request
from bob.state.view import ClusterView
from bob.waiting import Deadline, sleep

# Autopilot judges a server anew every two seconds, and a late answer makes it unhealthy till then.
MOMENT_SECONDS, LOOK_SECONDS = 15.0, 1.0


def once_fit(
    kind: Kind,
    request: Request,
    view: ClusterView,
    look: Callable[[], ClusterView],
    say: Callable[[str], object] = lambda text: None,
) -> ClusterView:
    """The cluster when nothing speaks against the request that may be over by itself.

    Raises what always will, or still does after a while; guards are left to the caller.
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
