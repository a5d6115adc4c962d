"""One BMC session, in a separate process because pyghmi may hang indefinitely.

Request and response lines alternate. The first request is JSON: address, port, user, password and,
for Redfish, fingerprint and system. Later requests are keys of `QUESTIONS`. Each response is "ok"
with the result, "refused" with the reason, or "silent" if the BMC does not respond.

The process may be started in advance; it waits for its first line as long as its parent lives.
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

# Not `pyghmi.ipmi.command`: its vendor extensions quadruple the load time and double the memory.
from pyghmi.ipmi.private.constants import rmcp_codes
from pyghmi.ipmi.private.session import Session

IDLE_SECONDS = 30.0  # a BMC has few sessions, and expires them only after a minute
LAST_SECONDS = 60  # self-destruct timer, in case we hang and the parent has died
IPMI_WORDS = 4  # fields in an IPMI login line
LONGEST = 400  # maximum characters in a response
TIMEOUT = 0xFFFF  # pyghmi's own code; a BMC's completion code is one byte

# Transient login errors: packets were lost, or the BMC's few sessions are in use. A killed child's
# session stays occupied for a minute.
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
    """Log in, serve requests until EOF or the idle timeout, and log out."""
    answers = os.fdopen(os.dup(1), "w", buffering=1)
    os.dup2(2, 1)  # pyghmi prints to stdout
    login = sys.stdin.readline()
    if not login:
        return
    signal.alarm(LAST_SECONDS)
    words = json.loads(login)
    for line in (_ipmi if len(words) == IPMI_WORDS else _redfish)(*words):
        answers.write(" ".join(line.split())[:LONGEST] + "\n")


def _ipmi(address: str, port: int, user: str, password: str) -> Iterator[str]:
    try:
        # Pass bytes: with str, a second login to the same BMC hangs indefinitely.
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
    """Return the response line for a failed login."""
    silent = reason in ("", "None") or reason.startswith(LATER)
    return "silent" if silent else f"refused {reason}"


def questions() -> Iterator[str]:
    """Yield the parent's requests until EOF or the idle timeout."""
    while select.select([sys.stdin], [], [], IDLE_SECONDS)[0]:
        line = sys.stdin.readline()
        if not line:
            return
        signal.alarm(LAST_SECONDS)
        yield line.strip()


def answer(session: Session, question: str) -> str:
    """Send one request over IPMI and return the response line."""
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
