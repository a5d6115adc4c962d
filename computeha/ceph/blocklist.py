"""The leader's asynchronous interface to Ceph's blocklist: submit a request, read it later."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from bob import logs
from bob.errors import BobError, Permanent, Temporary
from bob.machine.programs import attempt
from computeha.ceph import NAMESPACE, USER
from computeha.fencing import LASTING_SECONDS, Blocklist, Shutout

CHILD = ("/usr/bin/python3", "-I", str(Path(__file__).with_name("child.py")))
WAIT_SECONDS = 5  # for each response from Ceph
ANSWER_SECONDS = 30.0
FRESH_SECONDS = 2.0  # older requests may be obsolete and are ignored
AGAIN_SECONDS = 2.0  # poll interval while a host is failing
CALM_SECONDS = 300.0  # idle poll interval, to detect a broken key before a host fails
REST_SECONDS = 1.0  # between checks for due work; a new request wakes the thread


@dataclass(frozen=True, slots=True)
class Answer:
    """The child's response.

    `addresses` is the current blocklist. `told` are the addresses whose block commands Ceph
    accepted. `refused`: every placement group enforces them.
    """

    addresses: frozenset[str]
    told: frozenset[str] = frozenset()
    refused: bool = False


def noted(before: Blocklist, wish: Shutout, answer: Answer, asked: float) -> Blocklist:
    """Merge the response to a request sent at `asked` into the known blocklist. Pure.

    A command may have had no effect, so only what the blocklist itself shows counts.
    """
    refused = {
        address: asked if address in answer.told else before.refused[address]
        for address in answer.addresses
        if (answer.refused if address in answer.told else address in before.refused)
    }
    freed = {
        address: moment
        for address, moment in before.freed.items()
        if address not in answer.addresses and address not in wish.block
    }
    freed |= {address: asked for address in wish.free if address not in answer.addresses}
    return Blocklist(asked, answer.addresses, refused, freed)


class CephStorage:
    """Non-blocking access to Ceph's blocklist for the leader.

    `now` is the leader's clock; `argv` starts the child process.
    """

    def __init__(
        self,
        config: Path,
        keyring: Path,
        now: Callable[[], float],
        argv: Sequence[str] = CHILD,
    ) -> None:
        self._files = config, keyring
        self._now = now
        self._argv = argv
        self._changed = threading.Condition()
        self._closed = False
        self._wants: dict[str, tuple[float, Shutout]] = {}
        self._fault = logs.Fault("Ceph")
        self._known = Blocklist()
        self.trouble = ""
        """Why Ceph cannot blocklist a host, or "" if it can."""

    def want(self, host: str, shutout: Shutout) -> None:
        """Request and verify a blocklist change. The request expires unless repeated."""
        with self._changed:
            self._wants[host] = self._now(), shutout
            self._changed.notify_all()

    def blocklist(self) -> Blocklist:
        """Return the last known state of the blocklist."""
        return self._known

    @property
    def ready(self) -> bool:
        """Whether Ceph has responded and the last request succeeded."""
        return self._known.moment > float("-inf") and not self.trouble

    def start(self) -> None:
        """Start the background thread, which runs until `close`."""
        threading.Thread(target=self._run, name="ceph", daemon=True).start()

    def close(self) -> None:
        """Stop sending requests to Ceph."""
        with self._changed:
            self._closed = True
            self._changed.notify_all()

    def _run(self) -> None:
        looked = float("-inf")
        while True:
            with self._changed:
                wish = self.due(looked)
                if self._closed:
                    return
                if wish is None:
                    self._changed.wait(REST_SECONDS)
                    continue
            looked = self._now()
            self.ask(wish)
            with self._changed:
                self._wants.clear()  # these requests predate the response

    def due(self, looked: float) -> Shutout | None:
        """Merge all hosts' fresh requests, given that Ceph was last queried at `looked`.

        Returns None if nothing is due, or if the configuration or keyring is missing.
        """
        if not all(file.exists() for file in self._files):
            return None
        now = self._now()
        fresh = [wish for at, wish in self._wants.values() if now - at < FRESH_SECONDS]
        block = tuple(sorted({address for wish in fresh for address in wish.block}))
        free = tuple(sorted({address for wish in fresh for address in wish.free} - set(block)))
        down = tuple(sorted({address for wish in fresh for address in wish.down}))
        again = AGAIN_SECONDS if fresh else CALM_SECONDS
        return Shutout(block, free, down) if block or free or now - looked >= again else None

    def ask(self, wish: Shutout) -> None:
        """Send the request to Ceph and record the response. Errors go to `trouble`."""
        asked = self._now()
        try:
            answer, said = self._answer(wish)
            self._known = noted(self._known, wish, answer, asked)
            if set(wish.block) - answer.told:
                raise Permanent(said, cure=f"Check the capabilities of {USER}: docs/compute-ha.md")
        except BobError as error:
            self._fault.failed(error)
            self.trouble = f"Ceph cannot blocklist a failed host: {error}"
            return
        self._fault.passed()
        self.trouble = ""

    def _answer(self, wish: Shutout) -> tuple[Answer, str]:
        """Run the child, and return its response and the last line of its stderr."""
        question = {
            "config": str(self._files[0]),
            "keyring": str(self._files[1]),
            "user": USER,
            "namespace": NAMESPACE,
            "block": wish.block,
            "free": wish.free,
            "down": wish.down,
            "seconds": LASTING_SECONDS,
            "wait": WAIT_SECONDS,
        }
        ended = attempt(*self._argv, text=json.dumps(question), seconds=ANSWER_SECONDS)
        said = (ended.errors.strip().splitlines() or ["no reason given"])[-1]
        if ended.code:
            raise Temporary(said, cure="Check that its monitors have a quorum: ceph -s")
        body = json.loads(ended.output)
        told = frozenset(body["told"])
        return Answer(frozenset(body["addresses"]), told, body["refused"]), said
