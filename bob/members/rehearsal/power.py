"""Control a rehearsed host's power through its BMC, with credentials that the command stored."""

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
SWITCH_SECONDS = 30.0  # a hung host takes several seconds to power off
AGAIN_SECONDS = 3.0  # retry interval; a BMC ignores power-on until it sees that the host is off
LOOK_SECONDS = 0.3
TASK_SECONDS = 30.0
NO_DEVICE = (
    "Without it, Bob cannot verify that the BMC belongs to this host. Or: bob rehearse --by agents"
)


def login_key(context: OperationContext) -> str:
    """Return the KV key of the BMC credentials, or "" if the host comes back by itself."""
    name = str(context.operation.params.get("login", ""))
    return f"{REHEARSALS}{name}" if name else ""


def power(context: OperationContext) -> str:
    """Return the target's power state, `ON` or `OFF`. Raises `Temporary` or `Permanent`."""
    with _login(context) as session:
        return session.ask("status")


def switch_off(context: OperationContext) -> None:
    """Cut the target's power, after verifying that the BMC belongs to it.

    Raises nothing once the command is sent: whatever the BMC responds, the host may be off, so the
    steps that power it on must still run.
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
    """Power the target on. Raises `Temporary` if it stays off."""
    with _login(context) as session:
        if not _order(context, session, ON):
            raise Temporary(f"the BMC of {context.target} did not power it on", delay=5.0)


def _order(context: OperationContext, session: Session, wanted: str) -> bool:
    """Repeat the power command until the BMC reports `wanted`. Return whether it did in time."""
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
