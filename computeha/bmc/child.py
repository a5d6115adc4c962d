"""One login at one BMC, in a process of its own: the library behind it may hang for ever.

Lines come in and go out in turn. The first is JSON: address, port, user, password, and for Redfish
also fingerprint and system. Then come questions, as in `QUESTIONS`. Each answer is "ok" and what
was asked for, "refused" and the reason, or "silent" when the BMC does not answer.

It may be started before it is needed, and waits for its first line as long as its parent lives.
"""

from __future__ import annotations

import json
import os
import select
import signal
import sys
from collections.abc import Iterator
from typing import Any

from pyghmi.exceptions import IpmiException

# Not `pyghmi.ipmi.command`: that loads what vendors add, four times the time and twice the memory.
from pyghmi.ipmi.private.constants import rmcp_codes
from pyghmi.ipmi.private.session import Session

IDLE_SECONDS = 30.0  # a BMC has few sessions, and ends them by itself only after a minute
LAST_SECONDS = 60  # whoever is to end us when we hang has died
IPMI_WORDS = 4  # of a login
LONGEST = 400  # characters of an answer
TIMEOUT = 0xFFFF  # the library's own code, where a BMC's is a byte

# The BMC lets us in later: packets of the login were lost, or others have its few sessions. A child
# that had to be killed keeps its own for a minute.
LATER = (
    "timeout",
    "Session no longer connected",
    "No available login slots",
    rmcp_codes[0x01],
    rmcp_codes[0x02],
    rmcp_codes[0x08],
    rmcp_codes[0x0B],
)

CHASSIS, APPLICATION = 0, 6
QUESTIONS = {
    "status": (CHASSIS, 0x01, ()),
    "off": (CHASSIS, 0x02, (0,)),
    "on": (CHASSIS, 0x02, (1,)),
    "guid": (APPLICATION, 0x37, ()),
}


def main() -> None:
    """Log in, answer until nobody asks any more, and log out."""
    answers = os.fdopen(os.dup(1), "w", buffering=1)
    os.dup2(2, 1)  # the library prints
    login = sys.stdin.readline()
    if not login:
        return
    signal.alarm(LAST_SECONDS)
    words = json.loads(login)
    for line in (_ipmi if len(words) == IPMI_WORDS else _redfish)(*words):
        answers.write(" ".join(line.split())[:LONGEST] + "\n")


def _ipmi(address: str, port: int, user: str, password: str) -> Iterator[str]:
    try:
        # Bytes: with text, a second login to the same BMC waits for ever.
        session = Session(address, user.encode(), password.encode(), port)
    except (IpmiException, OSError) as error:
        yield failure(str(error))
        return
    yield "ok"
    yield from (answer(session, question) for question in questions())
    session.logout()


def _redfish(*login: Any) -> Iterator[str]:
    from computeha.bmc.redfish import Failure, Redfish

    try:
        system = Redfish(*login)
    except Failure as error:
        yield str(error)
        return
    yield "ok"
    for question in questions():
        try:
            yield system.answer(question)
        except Failure as error:
            yield str(error)


def failure(reason: str) -> str:
    """The line for a login that the library gives up."""
    silent = reason in ("", "None") or reason.startswith(LATER)
    return "silent" if silent else f"refused {reason}"


def questions() -> Iterator[str]:
    """What our parent asks, until it is gone or has nothing more to ask."""
    while select.select([sys.stdin], [], [], IDLE_SECONDS)[0]:
        line = sys.stdin.readline()
        if not line:
            return
        signal.alarm(LAST_SECONDS)
        yield line.strip()


def answer(session: Session, question: str) -> str:
    """Ask the BMC."""
    netfn, command, data = QUESTIONS[question]
    try:
        found: dict[str, Any] = session.raw_command(netfn, command, data=data)
    except IpmiException:
        return "silent"
    if "error" in found:
        return "silent" if found["code"] == TIMEOUT else f"refused {found['error']}"
    if question == "status":
        return "ok on" if found["data"][0] & 1 else "ok off"
    return f"ok {bytes(found['data']).hex()}"


if __name__ == "__main__":
    main()
