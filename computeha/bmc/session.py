"""A BMC session in a child process, which is killed if any request times out."""

from __future__ import annotations

import contextlib
import json
import os
import select
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

import bob
from bob.errors import Permanent, Temporary
from bob.machine.programs import own_module
from bob.waiting import Deadline

LOGIN_SECONDS = 8.0  # a BMC may take 2 s, and the child may still be starting
ANSWER_SECONDS = 4.0  # allows two retransmissions of a lost packet
REDFISH_SLOWER = 3  # timeout factor: each request needs TLS and a password check
LOGOUT_SECONDS = 1.0
CHILD = "computeha.bmc.child"


@dataclass(frozen=True, slots=True)
class Account:
    """The address and credentials of a host's BMC."""

    address: str
    user: str
    password: str = field(repr=False)
    port: int = 623
    protocol: str = "ipmi"
    fingerprint: str = ""
    system: str = ""

    @property
    def redfish(self) -> bool:
        """Whether the BMC is accessed over Redfish."""
        return self.protocol == "redfish"

    @property
    def requirement(self) -> str:
        """A troubleshooting hint for an unresponsive BMC."""
        if self.redfish:
            return f"Redfish must be enabled, and TCP port {self.port} reachable"
        return f"IPMI over LAN must be enabled, and UDP port {self.port} reachable"


def program(home: Path = Path(bob.__file__).parents[1]) -> tuple[str, ...]:
    """Return the command line of the child process."""
    return own_module(CHILD, home)


class Session:
    """A BMC session whose child process starts at once, ahead of `login`. Not thread-safe."""

    def __init__(self, argv: Sequence[str]) -> None:
        self._where = "a BMC"
        self._account: Account | None = None
        try:
            self._child = subprocess.Popen(
                argv,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                start_new_session=True,
                bufsize=0,
            )
        except OSError as error:
            raise Temporary(f"cannot start {argv[0]}: {error}") from error

    @property
    def alive(self) -> bool:
        """Whether the child process is still running."""
        return self._child.poll() is None

    def login(self, account: Account) -> None:
        """Log in. Raises `Temporary` if the BMC does not respond, `Permanent` if it refuses."""
        self._where = f"the BMC at {account.address}"
        self._account = account
        words = [account.address, account.port, account.user, account.password]
        words += [account.fingerprint, account.system] if account.redfish else []
        self._exchange(json.dumps(words), LOGIN_SECONDS)

    def ask(self, question: str) -> str:
        """Send one of the child's `QUESTIONS` and return the result. Raises like `login`."""
        return self._exchange(question, ANSWER_SECONDS)

    def close(self) -> None:
        """Log out, killing the child if it does not exit."""
        for pipe in (self._child.stdin, self._child.stdout):
            if pipe is not None:
                pipe.close()
        try:
            self._child.wait(LOGOUT_SECONDS)
        except subprocess.TimeoutExpired:
            self._kill()

    def _exchange(self, line: str, seconds: float) -> str:
        account = self._account
        seconds *= REDFISH_SLOWER if account and account.redfish else 1
        word, _, text = self._reply(line.encode() + b"\n", seconds).partition(" ")
        if word == "ok":
            return text
        if word == "refused":
            raise Permanent(
                f"{self._where} refused: {text}",
                cure="Compare the user, password and privileges of Bob's BMC account with the "
                "inventory.",
            )
        hint = f": {account.requirement}" if account else ""
        raise Temporary(
            f"{self._where} is not responding{hint}",
            cure="Check its settings, cable and address. Many BMCs ship with IPMI over LAN off.",
        )

    def _reply(self, line: bytes, seconds: float) -> str:
        """Send a line and return the response. On timeout, kill the child and return ""."""
        stdin, stdout = self._child.stdin, self._child.stdout
        if stdin is None or stdout is None:
            raise RuntimeError("a child without pipes")
        deadline, found = Deadline(seconds), b""
        with contextlib.suppress(BrokenPipeError):
            stdin.write(line)
        while not found.endswith(b"\n"):
            ready, _, _ = select.select([stdout], [], [], deadline.left())
            part = os.read(stdout.fileno(), 4096) if ready else b""
            if not part:
                self._kill()
                return ""
            found += part
        return found.decode(errors="replace").strip()

    def _kill(self) -> None:
        self._child.kill()
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._child.wait(LOGOUT_SECONDS)
