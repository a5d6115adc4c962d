"""Powers hosts on through their BMCs, from the workstation."""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from bob.errors import BobError
from bob.waiting import Deadline, wait_for
from computeha.bmc.session import Account, Session, program
from inventory import Node, PasswordUnavailable

AT_ONCE, SECONDS, POLL_SECONDS = 8, 30.0, 2.0
REPEAT_SECONDS = 15.0  # a BMC delays power-on by some seconds, and a new request restarts the delay


def power_on(nodes: Sequence[Node]) -> dict[str, str]:
    """Power the hosts on in parallel. Return each host's error, or "" if it is on."""
    with ThreadPoolExecutor(AT_ONCE) as pool:
        return dict(zip((node.name for node in nodes), pool.map(_one, nodes), strict=True))


def _one(node: Node) -> str:
    repeat = Deadline(0.0)

    def is_on() -> bool:
        return session.ask("status") == "on"

    def switch_on() -> None:
        nonlocal repeat
        if repeat.passed():
            session.ask("on")
            repeat = Deadline(REPEAT_SECONDS)

    if (bmc := node.bmc) is None:
        return "the inventory has no BMC for it"
    try:
        with closing(Session(program())) as session:
            session.login(Account(password=bmc.read_password(), **bmc.login()))
            wait_for(
                is_on,
                what="its power",
                deadline=SECONDS,
                interval=POLL_SECONDS,
                meanwhile=switch_on,
            )
    except (BobError, PasswordUnavailable) as error:
        return str(error)
    return ""
