"""Starts VMs in the operator's order after `bob shutdown`.

Once the guests are off and nova-compute has stopped, these VMs are also stopped in Nova, so that
their hosts do not resume them at boot. Stopping them earlier would cut their grace time to Nova's.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from http import HTTPStatus

from pydantic import BaseModel

from bob.clients.http import Refused
from bob.clients.openstack import COMPUTE, Client, Json
from bob.errors import DeadlinePassed, Temporary, UsageError
from bob.operations.once import note, recall
from bob.operations.step import OperationContext
from bob.projects.api import Api
from bob.services.openstack import admin_login
from bob.state.routines import Routine
from bob.waiting import Deadline, sleep, wait_for

NAME = "start-order"
MOST, LAST = 100, 20  # VMs, and positions
HOLD_SECONDS, GROUP_SECONDS, LATE_SECONDS = 30.0, 600.0, 1800.0
SECONDS = LAST * (GROUP_SECONDS + 600) + 2 * LATE_SECONDS
BUSY = HTTPStatus.CONFLICT, HTTPStatus.NOT_FOUND


class Position(BaseModel):
    """Lower orders start first. The next order waits `delay` seconds after this VM's start."""

    order: int
    delay: float = 0.0


class StartOrder(Routine):
    """The positions, by VM id."""

    vms: Mapping[str, Position] = {}

    def ordered(self) -> list[tuple[str, Position]]:
        """Return the VMs with their positions, first to last."""
        return sorted(self.vms.items(), key=lambda each: (each[1].order, each[0]))


def hold(context: OperationContext, hosts: set[str]) -> None:
    """Keep the ordered VMs that ran on these hosts from starting at boot. Raises `BobError`."""
    if not (wanted := StartOrder.read(context.consul, NAME).ordered()):
        return
    api = Client(admin_login(context), lambda: context.clock.sleep(0), timeout=10)
    held, deadline = recall(context, NAME) or {}, Deadline(HOLD_SECONDS, context.clock)
    for ident, position in reversed(wanted):  # if time runs out, the first ones start at boot
        if deadline.passed():
            raise DeadlinePassed("Nova is too slow; some VMs will start out of order")
        server = _server(api, ident)
        host = str(server.get("OS-EXT-SRV-ATTR:host")).partition(".")[0]
        if server.get("status") == "ACTIVE" and not _task(server) and host in hosts:
            note(context, NAME, held := held | {ident: position.model_dump()})
            api.ask(COMPUTE, "POST", f"/servers/{ident}/action", {"os-stop": None}, accept=BUSY)


def start(context: OperationContext) -> None:
    """Start the held VMs. One that does not start delays the next order by ten minutes at most."""
    if not (held := StartOrder(vms=recall(context, NAME) or {}).vms):
        return
    left, apis = dict(held), list[Client]()

    def have_started(order: int) -> bool:
        with suppress(Temporary, Refused, UsageError):  # the last: no load balancer is up yet
            apis[:] = apis or [Api(context)]
            _server(apis[0], next(iter(held)))  # Nova responds
            for ident in [each for each in left if held[each].order <= order]:
                if _runs(apis[0], ident):
                    del left[ident]
                    note(context, NAME, StartOrder(vms=left).model_dump()["vms"])
            return all(each.order != order for each in left.values())
        return False

    def wait(what: str, seconds: float, order: int) -> None:
        context.say(f"waiting for {what}")
        wait_for(
            lambda: have_started(order) and not (order > LAST and left),
            what=what,
            deadline=Deadline(seconds, context.clock),
            interval=2,
        )

    wait("Nova", LATE_SECONDS, 0)
    for order in sorted({each.order for each in held.values()}):
        with suppress(DeadlinePassed):
            wait(f"the VMs of order {order}", GROUP_SECONDS, order)
        if any(each.order > order for each in left.values()):
            sleep(max(each.delay for each in held.values() if each.order == order), context.clock)
    if left:
        wait(f"the start of {', '.join(left)}", LATE_SECONDS, LAST + 1)


def _runs(api: Client, ident: str) -> bool:
    """Start the VM if it is off, and return whether it runs or has been deleted."""
    server = _server(api, ident)
    if server.get("status") == "SHUTOFF" and not _task(server):
        api.ask(COMPUTE, "POST", f"/servers/{ident}/action", {"os-start": None}, accept=BUSY)
    return not server or (server["status"] == "ACTIVE" and not _task(server))


def _server(api: Client, ident: str) -> Json:
    return dict((api.find(COMPUTE, f"/servers/{ident}") or {}).get("server", {}))


def _task(server: Json) -> str:
    return server.get("OS-EXT-STS:task_state") or ""
