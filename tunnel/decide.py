"""Decides which node holds a tunnel and when it reconnects, and diagnoses failures. Pure."""

from __future__ import annotations

import enum
import re
from dataclasses import dataclass
from typing import NamedTuple

# ssh itself detects a dead connection within 12 s. These limits catch hung processes, with slack
# for busy hosts.
SILENT_SECONDS = 30.0
TRIES = 2  # failed attempts before yielding to a node that may have a better route
FIRST_PAUSE, LONGEST_PAUSE = 0.25, 30.0
BLIND_SECONDS = 10.0  # tolerated downtime of the local HAProxy, e.g. while it is replaced
READY_SECONDS = 60.0  # from starting ssh until the tunnel is up


class Do(enum.Enum):
    """What to do next about the tunnel to one manager."""

    WAIT = "wait"
    TAKE = "take"
    """Acquire the Consul lock."""
    CONNECT = "connect"
    END = "end"
    """Close the connection, but keep the lock."""
    LEAVE = "leave"
    """Close the connection, and release the lock for another node."""


class Decision(NamedTuple):
    """An action and its human-readable reason."""

    do: Do
    why: str


@dataclass(frozen=True)
class Situation:
    """A node's view of one tunnel. Times are in seconds.

    - `holder`: the node that holds the lock; "" if it is free, None if Consul is unreachable
    - `mine`: this node held the lock when Consul last responded
    - `blind`: how long the local HAProxy has been unresponsive
    - `connected`: how long ssh has been running; None if it is not
    - `stands`: the tunnel is established
    - `silent`: time since the manager's last message
    - `tries`: failed attempts since this node acquired the lock
    - `pause`: time until the next attempt
    - `rest`: time until this node may reacquire a lock that it released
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
    """Choose a node's next action for one manager's tunnel."""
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
    """Decide while Consul is unreachable, which may be just when operators need the tunnel.

    The last holder may reconnect, but only if its port on the manager is free: another node may
    still reach Consul and have taken over.
    """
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
    """Return the backoff in seconds. `chance` (0 to 1) adds jitter to spread out reconnects.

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
    """A diagnosis: the failed component, the problem and the remedy."""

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
    """Diagnose a failure from ssh's stderr."""
    for pattern, broken in SAYINGS:
        if re.search(pattern, said):
            return broken
    last = said.strip().splitlines()[-1:] or [""]
    return ENDED._replace(what=f"{ENDED.what}: {last[0][:200]}") if last[0] else ENDED
