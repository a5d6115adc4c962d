"""Who of the nodes holds a tunnel, when it connects again, and what is broken. Pure."""

from __future__ import annotations

import enum
import re
from dataclasses import dataclass
from typing import NamedTuple

# Dead connections are noticed by ssh, within 12 s. These are for programs that hang, and leave time
# to those of a busy host.
SILENT_SECONDS = 30.0
TRIES = 2  # in vain, then another node may have a better way out
FIRST_PAUSE, LONGEST_PAUSE = 0.25, 30.0
BLIND_SECONDS = 10.0  # without haproxy of this node; it may just be replaced
READY_SECONDS = 60.0  # from the start of ssh until the tunnel stands


class Do(enum.Enum):
    """What to do next about the tunnel to one manager."""

    WAIT = "wait"
    TAKE = "take"
    """Ask Consul for the lock."""
    CONNECT = "connect"
    END = "end"
    """End the connection; the lock stays."""
    LEAVE = "leave"
    """End the connection and give the lock to another node."""


class Decision(NamedTuple):
    """What to do, and why, for people."""

    do: Do
    why: str


@dataclass(frozen=True)
class Situation:
    """What is known at one moment. Times are in seconds.

    `holder` is the node that has the lock, "" when nobody has, None when Consul does not answer.
    `mine`: this node had the lock when Consul answered last. `blind`: for so long haproxy of this
    node does not answer. `connected`: for so long there is an ssh, None when there is none.
    `stands`: requests can come back. `silent`: since the manager's end said something.
    `tries`: in vain, since this node has the lock. `pause`: how long until the next one. `rest`:
    until this node may take the lock again after it gave it away.
    """

    holder: str | None
    mine: bool
    blind: float = 0.0
    connected: float | None = None
    stands: bool = False
    silent: float = 0.0
    tries: int = 0
    pause: float = 0.0
    rest: float = 0.0


def decide(now: Situation) -> Decision:
    """The next step of one node for one manager."""
    runs = now.connected is not None
    if now.holder is None:
        return _without_consul(now, runs)
    if not now.mine:
        return _without_lock(now, runs)
    if now.blind >= BLIND_SECONDS:
        return Decision(Do.LEAVE, "this node's HAProxy is not responding")
    if runs:
        return _connected(now)
    if now.tries >= TRIES:
        return Decision(Do.LEAVE, "another node may be able to reach the manager")
    if now.pause > 0:
        return Decision(Do.WAIT, "retrying shortly")
    return Decision(Do.CONNECT, "connects")


def _without_consul(now: Situation, runs: bool) -> Decision:
    """People may need the tunnel just then. Who had it last may make it again, if its port at the
    manager is free: another node may have a Consul that answers."""
    if runs:
        return _connected(now)
    if now.mine and now.pause <= 0:
        return Decision(Do.CONNECT, "connecting without Consul, which is not responding")
    return Decision(Do.WAIT, "Consul is not responding")


def _without_lock(now: Situation, runs: bool) -> Decision:
    if runs:
        return Decision(Do.END, "another node holds the tunnel")
    if now.holder:
        return Decision(Do.WAIT, f"{now.holder} holds the tunnel")
    if now.blind:
        return Decision(Do.WAIT, "this node's HAProxy is not responding")
    if now.rest > 0:
        return Decision(Do.WAIT, "letting other nodes try")
    return Decision(Do.TAKE, "no node holds the tunnel")


def _connected(now: Situation) -> Decision:
    if not now.stands and (now.connected or 0.0) >= READY_SECONDS:
        return Decision(Do.END, "the manager did not become ready")
    if now.stands and now.silent >= SILENT_SECONDS:
        return Decision(Do.END, "the manager stopped responding")
    return Decision(Do.WAIT, "holds the tunnel")


def pause(failures: int, chance: float, *, denied: bool = False) -> float:
    """Seconds before the next attempt. `chance` (0 to 1) keeps clusters from coming all at once.

    Debian 13's sshd locks out an address whose logins are `denied` in quick succession, and with it
    other clusters behind the same NAT.
    """
    if not failures:
        return 0.0
    if denied:
        return LONGEST_PAUSE * (1 + chance)
    full: float = min(FIRST_PAUSE * 2.0 ** min(failures, 16), LONGEST_PAUSE)
    return full * (0.5 + chance / 2)


class Broken(NamedTuple):
    """The part that is broken, what is wrong with it, and what to do."""

    part: str
    what: str
    cure: str

    def __str__(self) -> str:
        return f"{self.part}: {self.what}\n{self.cure}"


ASK_AGAIN = "On the manager's host: bob tunnel invite NAME. Here: bob tunnel join TEXT."
ENDED = Broken("port", "the connection to the manager was closed", "It reconnects automatically.")
SAYINGS = (
    (
        r"Could not resolve hostname",
        Broken("name", "no node can resolve the manager's name", "Check DNS on the nodes."),
    ),
    (
        r"IDENTIFICATION HAS CHANGED|Host key verification failed|no matching host key type",
        Broken(
            "host key",
            "the manager's host key differs from the one in the invitation",
            f"If it was reinstalled: {ASK_AGAIN} Otherwise the connection is being intercepted.",
        ),
    ),
    (
        r"Permission denied|Too many authentication failures",
        Broken("login", "the manager does not know this cluster, or has revoked it", ASK_AGAIN),
    ),
    (
        r"Connection refused",
        Broken(
            "port",
            "nothing listens on the manager's port",
            "On the manager's host: bob tunnel status. It retries automatically.",
        ),
    ),
    (
        r"timed out|No route to host|unreachable",
        Broken(
            "port",
            "the manager is not responding",
            "Is its host on? May the nodes connect to its port? It retries automatically.",
        ),
    ),
    (
        r"refused forwarding request|remote port forwarding failed",
        Broken(
            "forwarding",
            "the manager refuses to forward this cluster's port",
            f"Its invitation may be outdated. {ASK_AGAIN}",
        ),
    ),
    (
        r"kex_exchange|banner|closed by|reset by|Broken pipe",
        Broken(
            "port",
            "something on the manager's port closes every connection",
            "Is it the port that `bob tunnel status` shows on the manager's host?",
        ),
    ),
)


def explain(said: str) -> Broken:
    """What broke, from what ssh said on its error output."""
    for pattern, broken in SAYINGS:
        if re.search(pattern, said):
            return broken
    last = said.strip().splitlines()[-1:] or [""]
    return ENDED._replace(what=f"{ENDED.what}: {last[0][:200]}") if last[0] else ENDED
