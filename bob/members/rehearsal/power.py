"""Switches the host of a rehearsal at its BMC, with the login that the command left for it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from bob import logs
from bob.errors import BobError, Permanent, Temporary
from bob.keys import REHEARSALS
from bob.operations.step import OperationContext
from bob.waiting import Deadline, sleep
from computeha.bmc.power import owners
from computeha.bmc.session import Account, Session, program

ON, OFF = "on", "off"
SWITCH_SECONDS = 30.0  # a host that hangs takes several to go off
AGAIN_SECONDS = 3.0  # a BMC that has not yet noticed that its host is off does not switch it on
LOOK_SECONDS = 0.3
TASK_SECONDS = 30.0
NO_DEVICE = (
    "Without it, Bob cannot verify that the BMC belongs to this host. Or: bob rehearse --by agents"
)


def login_key(context: OperationContext) -> str:
    """Where the login is; "" when the host comes back by itself."""
    name = str(context.operation.params.get("login", ""))
    return f"{REHEARSALS}{name}" if name else ""


def power(context: OperationContext) -> str:
    """What the BMC of the target says: `ON` or `OFF`. Raises `Temporary` or `Permanent`."""
    with _login(context) as session:
        return session.ask("status")


def switch_off(context: OperationContext) -> None:
    """At one blow, if the BMC is that of the target.

    Once it has been told, nothing is raised any more: whatever it says, the host may be off, and
    the steps that switch it on have to follow.
    """
    target = context.target
    told = context.tasks.run(
        target, "bmc", "bmc-guid", Deadline(TASK_SECONDS, context.clock), {"seconds": TASK_SECONDS}
    )
    if not told["guid"]:
        raise Permanent(
            f"{target} does not report the GUID of its BMC: {told['why']}", cure=NO_DEVICE
        )
    with _login(context) as session:
        if not owners(session.ask("guid"), {target: told["guid"]}):
            raise Permanent(
                f"the BMC that the inventory lists for {target} belongs to another host",
                cure="Correct the inventory, then: bob apply",
            )
        _order(context, session, OFF)


def switch_on(context: OperationContext) -> None:
    """Raises `Temporary` when it does not come on."""
    with _login(context) as session:
        if not _order(context, session, ON):
            raise Temporary(f"the BMC of {context.target} did not power it on", delay=5.0)


def _order(context: OperationContext, session: Session, wanted: str) -> bool:
    """Tell the BMC until it says that it is so; whether it did in time."""
    limit, again = Deadline(SWITCH_SECONDS, context.clock), Deadline(0.0, context.clock)
    while not limit.passed():
        try:
            if again.passed():
                again = Deadline(AGAIN_SECONDS, context.clock)
                session.ask(wanted)
            if session.ask("status") == wanted:
                return True
        except BobError as error:
            logs.get().warning("BMC", node=context.target, error=str(error))
            if not session.alive:
                return False
        sleep(LOOK_SECONDS, context.clock)
    return False


@contextmanager
def _login(context: OperationContext) -> Iterator[Session]:
    entry = context.consul.kv.get(login_key(context))
    if entry is None:
        raise Permanent(
            f"the BMC credentials of {context.target} are gone",
            cure="Power the host on yourself if it is off, then: bob op retry",
        )
    session = Session(program())
    try:
        session.login(Account(**entry.json()))
        yield session
    finally:
        session.close()
