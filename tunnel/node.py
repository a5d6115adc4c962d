"""The cluster's tunnel end: a daemon that runs next to HAProxy on each node.

A Consul lock per manager elects one node, which connects with OpenSSH and forwards the cluster's
port on the manager to its local HAProxy. That node reports the tunnel's status, including any
failed component, in a Consul check.

Usage: `python3 -m tunnel.node SETTINGS`
"""

from __future__ import annotations

import contextlib
import random
import sys
import threading
import time
import urllib.error
import urllib.request
from dataclasses import dataclass
from pathlib import Path

from sidecars.runtime.consul import Unreachable
from sidecars.runtime.daemon import Daemon, serve
from sidecars.runtime.log import StateLog
from sidecars.runtime.settings import load, token_in, with_paths
from tunnel.consul import Records
from tunnel.decide import Broken, Decision, Do, Situation, decide, pause
from tunnel.ssh import SSH_SECONDS, Manager, Ssh, load_managers

ROUND_SECONDS = 0.5
TELL_SECONDS = 5.0
REST_SECONDS = (3.0, 8.0)  # wait after releasing the lock, so another node can take it
STALE_SECONDS = 60.0  # a loop without progress for this long counts as hung


@dataclass(frozen=True)
class Settings:
    """This node's settings, as rendered by the Nomad job. `entry` and `health` are HOST:PORT."""

    node: str
    entry: str
    health: str
    consul: str
    token: Path
    managers: Path
    folder: Path

    @classmethod
    def read(cls, path: Path) -> Settings:
        """Load the settings from a file. Raises `InvalidSettings`."""
        return load(path, lambda body: cls(**with_paths(body, "token", "managers", "folder")))


class Tunnel:
    """The tunnel to one manager, as this node sees it."""

    def __init__(self, manager: Manager, own: Settings, consul: Records) -> None:
        self.manager = manager
        self._own = own
        self._consul = consul
        self._ssh = Ssh(manager, own.entry, own.folder)
        self._mine = False
        self._ran = False
        self._failures = self._tries = 0
        self._next = self._rest = self._seen = self._told = 0.0
        # Assume that a status is published: one from a previous run survives a reboot.
        self._word: tuple[bool, str] | None = (False, "")
        self._broken: Broken | None = None
        self._log = StateLog()
        self.decision = Decision(Do.WAIT, "just started")
        self.over = threading.Event()
        self.looked = time.monotonic()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def start(self) -> None:
        """Start the tunnel's thread."""
        self._seen = time.monotonic()
        self._thread.start()

    def end(self) -> None:
        """Close the connection and release the lock, so that another node takes over at once."""
        self.over.set()
        self._thread.join(2 * SSH_SECONDS)

    def _run(self) -> None:
        while not self.over.wait(self._patience()):
            try:
                self.round()
            except Unreachable as error:
                self.decision = Decision(Do.WAIT, f"Consul is not responding: {error}")
            except OSError as error:
                self.decision = Decision(Do.WAIT, f"failed: {error}")
            self.looked = time.monotonic()
            state = (self.manager.label, self.decision.why, str(self._broken or ""))
            self._log(": ".join(filter(None, state)))
        self._ssh.end()
        with contextlib.suppress(Unreachable):
            self._consul.forget(self.manager.service)
            if self._mine:
                self._consul.leave(self.manager.label)

    def _patience(self) -> float:
        """Return the delay before the next round, which is 0 right after acquiring the lock."""
        return 0.0 if self._mine and self.decision.do is Do.TAKE else ROUND_SECONDS

    def round(self) -> None:
        """Run one iteration of the control loop."""
        now = time.monotonic()
        self._notice(now)
        try:
            holder, self._mine = self._consul.holder(self.manager.label)
        except Unreachable:
            holder = None
        if (self._ssh.stands and self._ssh.broken is None) or answers(self._own.entry):
            self._seen = now
        situation = Situation(
            holder=holder,
            mine=self._mine,
            blind=now - self._seen,
            connected=now - self._ssh.started if self._ssh.runs else None,
            stands=self._ssh.stands,
            silent=now - self._ssh.heard,
            tries=self._tries,
            pause=max(self._next - now, 0),
            rest=max(self._rest - now, 0),
        )
        self.decision = decide(situation)
        self._act(self.decision.do, now, holder)
        if holder is not None:
            self._tell(now, holder)

    def _notice(self, now: float) -> None:
        """Update the failure counts and backoff from the connection's state."""
        if self._ssh.stands:
            self._failures = self._tries = 0
            self._broken = self._ssh.broken
        if self._ran and not self._ssh.runs:
            self._broken = self._ssh.broken
            if self._broken is None:  # the manager has just accepted our key: reconnect now
                self._next = now
            else:
                self._failures += 1
                self._tries += 1
                denied = self._broken.part == "login"
                self._next = now + pause(self._failures, random.random(), denied=denied)  # noqa: S311
        self._ran = self._ssh.runs

    def _act(self, do: Do, now: float, holder: str | None) -> None:
        if do is Do.TAKE:
            self._mine = self._consul.take(self.manager.label)
            self._tries = 0
        elif do is Do.CONNECT:
            self._ssh.connect(gently=holder is None)
            self._ran = True
        elif do in (Do.END, Do.LEAVE):
            if self._ssh.runs:
                self._broken = Broken("port", self.decision.why, "It reconnects automatically.")
            self._ssh.end()
            self._ran = False
            if do is Do.LEAVE:
                self._rest = now + random.uniform(*REST_SECONDS)  # noqa: S311
                self._tries = 0
                self._consul.leave(self.manager.label)

    def _tell(self, now: float, holder: str) -> None:
        """Publish the tunnel's status to Consul, on change and every few seconds.

        A failure stays published until another node holds the tunnel and can report instead.
        """
        if holder and not self._mine:
            if self._word:
                self._consul.forget(self.manager.service)
                self._word = None
            return
        word = self._word_now()
        if word and (word != self._word or now - self._told >= TELL_SECONDS):
            self._consul.tell(self.manager.service, *word, anew=word != self._word)
            self._word, self._told = word, now

    def _word_now(self) -> tuple[bool, str] | None:
        """Return whether the tunnel works and a status message, or None if not yet known."""
        if self._broken:
            return False, str(self._broken)
        if self._ssh.stands:
            return True, f"users reach the cluster at {self.manager.invitation.public}"
        return None


def answers(entry: str) -> bool:
    """Return whether the local HAProxy is healthy."""
    try:
        with urllib.request.urlopen(f"http://{entry}/health", timeout=1) as answer:
            return bool(answer.status == 200)
    except (OSError, ValueError):
        return False


class Tunnels(Daemon):
    """Runs this node's tunnels, adding and removing them as the list of managers changes."""

    interval = ROUND_SECONDS

    def __init__(self, own: Settings) -> None:
        super().__init__(own.health)
        self._own = own
        self._consul = Records(own.consul, token_in(own.token), own.node)
        self.tunnels: dict[str, Tunnel] = {}
        self.fault = ""

    def start(self) -> None:
        self._consul.start()

    def cycle(self) -> None:
        try:
            wanted = load_managers(self._own.managers.read_text(encoding="utf-8"))
        except (OSError, ValueError) as error:  # the file may be partly written
            self.fault = str(error)
            return
        self.fault = ""
        for label, tunnel in list(self.tunnels.items()):
            if wanted.get(label) != tunnel.manager:
                tunnel.end()
                del self.tunnels[label]
        for label, manager in wanted.items():
            if label not in self.tunnels:
                self.tunnels[label] = Tunnel(manager, self._own, self._consul)
                self.tunnels[label].start()

    def shutdown(self) -> None:
        for tunnel in self.tunnels.values():
            tunnel.over.set()
        for tunnel in self.tunnels.values():
            tunnel.end()
        self._consul.end()

    def health(self, path: str) -> tuple[int, str]:
        """Report the daemon's own health, regardless of the managers, with a line per tunnel."""
        now = time.monotonic()
        hangs = any(now - each.looked > STALE_SECONDS for each in self.tunnels.values())
        lines = [f"{label}: {each.decision.why}" for label, each in sorted(self.tunnels.items())]
        text = "\n".join([self.fault, *lines] if self.fault else lines) or "there is no manager yet"
        return (503 if hangs or self.fault else 200), text


if __name__ == "__main__":
    serve(lambda: Tunnels(Settings.read(Path(sys.argv[1]))))
