"""What a node of RabbitMQ has to do, from what all of them say. Pure.

    this node                     what the others say                     it
    has no data                   a cluster runs                          joins it, and nothing else
                                  nobody has data, and nobody may come    founds one, under a lock
    has data                      they run, and no longer know it         puts it aside, and joins
                                  anything else                           starts
    has data, and keeps crashing  one of them starts, or none does        puts it aside, and joins
    waits for lost members        too few are missing to have gone on     starts alone, under a lock
                                  most members have lost their data       puts its own aside, too
    runs                          a virtual host is down here             starts it
                                  its definitions have changed            imports them
    runs, as the first by name    a member has left                       has it forgotten
                                  a queue has no copy on a member         has one made
    runs, as do all members       a queue has no leader                   starts an election

By itself a node waits for ever for members that are lost: each may have been the last one that ran.
But a minority pauses (`pause_minority`), so while no majority is missing nobody has gone on alone.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, fields
from enum import StrEnum
from typing import Any

SOON = 5.0  # seconds: the records of others may be one round old
BOOT = 20.0  # hosts that were switched on together come within it
MAX_FAILED_STARTS = 3
RETRY = 60.0  # seconds before each further start
ROLLBACK = 600.0  # the version before cannot read what a new feature has written


class Phase(StrEnum):
    """How far a node is."""

    EMPTY = "empty"  # no data; the server is not started
    JOINING = "joining"  # no data of its own; the server looks for the others
    STOPPED = "stopped"  # data; the server is not started
    STARTING = "starting"
    WAITING = "waiting"  # for members without which it does not dare to begin, or for a majority
    RUNNING = "running"


@dataclass(frozen=True)
class Node:
    """What a node says of itself. Members are called as RabbitMQ does: rabbit@ADDRESS."""

    phase: Phase
    members: tuple[str, ...] = ()
    """Of its cluster, as it knows it; also those that are down."""
    there: tuple[str, ...] = ()
    """The members that run."""
    lacking: tuple[str, ...] = ()
    """Running members on which some quorum queue has no copy."""
    alarms: tuple[str, ...] = ()
    """Why senders have to wait: "memory", "disk"."""
    flags: int = 0
    """Features that are not enabled."""
    epoch: int = 0
    """Of the last majority that it was in: see `History`."""
    leaderless: int = 0
    """Quorum queues whose replica here knows no leader."""
    vhosts_down: tuple[str, ...] = ()
    """Virtual hosts that refuse connections on this node."""
    new_definitions: bool = False
    failed_starts: int = 0
    """How many times in a row the server exited before it served."""


@dataclass(frozen=True)
class History:
    """The last majority that ran. Its number rises with every change, so the highest is newest."""

    epoch: int = 0
    there: tuple[str, ...] = ()


@dataclass(frozen=True)
class Situation:
    """All that is known. `nodes`: those whose program lives, by name."""

    nodes: Mapping[str, Node]
    history: History = History()
    count: int = 0
    """Instances that are wanted; 0: not known."""
    places: tuple[str, ...] = ()
    """Where instances may be; empty: not known."""
    beginner: str = ""
    """Who holds the lock to begin."""


class Do(StrEnum):
    """What there is to do."""

    WAIT = "wait"
    START = "start"
    BACK = "back"
    FOUND = "found"
    ASIDE = "put aside"
    FORCE = "force"
    FORGET = "forget"
    GROW = "grow"
    FLAGS = "flags"
    ELECT = "elect"
    VHOSTS = "start virtual hosts"
    IMPORT = "import definitions"


@dataclass(frozen=True)
class Decision:
    """What to do when it was right for `after` seconds; `target` is the member it is about."""

    do: Do
    why: str
    target: str = ""
    after: float = field(default=0.0, compare=False)


def decide(me: str, now: Situation) -> Decision:
    """What the node `me` has to do."""
    own = now.nodes[me]
    running = sorted(n for n, node in now.nodes.items() if node.phase is Phase.RUNNING and n != me)
    if own.phase is Phase.RUNNING:
        return _tend(me, now)
    if own.phase is Phase.EMPTY:
        return _enter(me, now, running)
    if own.phase is Phase.JOINING:
        if running:
            return Decision(Do.WAIT, f"joining {_list(running)}")
        return Decision(Do.BACK, "no running node is left to join", after=SOON)
    peers = [name for name in running if name in own.members]
    if peers and all(me not in now.nodes[name].members for name in peers):
        why = f"{_list(peers)} continued without this node and removed it"
        return Decision(Do.ASIDE, why, after=SOON)
    if own.phase is Phase.STOPPED and _has_torn_data(me, now):
        why = f"the server failed to start {own.failed_starts} times with this data"
        return Decision(Do.ASIDE, why, after=SOON)
    if own.phase is Phase.STOPPED and own.failed_starts >= MAX_FAILED_STARTS:
        # A crash ends this program and its record: it pauses, so that other such nodes see it.
        return Decision(
            Do.START, "it keeps crashing, and some members are not reporting", after=RETRY
        )
    if own.phase is Phase.STOPPED:
        return Decision(Do.START, "it has data")
    hosts = [name for name in running if me in now.nodes[name].members]
    if own.phase is Phase.WAITING and hosts and not peers:
        why = f"{_list(hosts)} joined while it was down, and this node is waiting for other members"
        return Decision(Do.ASIDE, why, after=BOOT)
    if own.phase is Phase.STARTING or running:
        return Decision(Do.WAIT, "starting")
    return _begin(me, now)


def all_well(now: Situation) -> bool:
    """Every wanted node runs, sees all the others, and has no alarm."""
    names = tuple(sorted(now.nodes))
    return len(names) == now.count and all(
        node.phase is Phase.RUNNING
        and node.there == node.members == names
        and not (node.alarms or node.leaderless or node.vhosts_down)
        for node in now.nodes.values()
    )


def _has_torn_data(me: str, now: Situation) -> bool:
    """Whether a crashing node should go on without its data.

    It keeps trying while a member that may have the same messages has not been heard from.
    """
    own = now.nodes[me]
    if own.failed_starts < MAX_FAILED_STARTS:
        return False
    others = [name for name in own.members if name != me]
    if any(name in now.nodes and now.nodes[name].phase is Phase.RUNNING for name in others):
        return True
    return all(name in now.nodes or _lost(name, now) for name in others)


def _enter(me: str, now: Situation, running: list[str]) -> Decision:
    """A node without data."""
    if running:
        if any(me in now.nodes[name].members for name in running):
            # What it had confirmed is gone: it must not vote as if it knew.
            return Decision(Do.WAIT, "the others must first remove this node's old identity")
        return Decision(Do.START, f"joining {_list(running)}", running[0])
    if now.beginner not in ("", me):
        return Decision(Do.WAIT, f"{_host(now.beginner)} bootstraps")
    if holders := sorted(name for name, node in now.nodes.items() if _has_data(node)):
        return Decision(Do.WAIT, f"{_list(holders)} has the data but is not running yet")
    if now.history.epoch:
        if not now.places:
            return Decision(Do.WAIT, "a cluster exists, but its nodes are unknown")
        if missing := sorted(set(now.places) - set(now.nodes)):
            return Decision(
                Do.WAIT,
                f"a cluster exists, and its data may be on {_list(missing)}: power on the hosts "
                "that are off, or remove them (bob remove-node)",
            )
    return Decision(Do.FOUND, "no node has any data")


def _begin(me: str, now: Situation) -> Decision:
    """A node with data waits for members, and nobody runs."""
    if now.beginner not in ("", me):
        return Decision(Do.WAIT, f"{_host(now.beginner)} bootstraps")
    own = now.nodes[me]
    holders = {n: now.nodes[n] for n in own.members if _has_data(now.nodes.get(n))} | {me: own}
    newest = min(holders, key=lambda name: (-holders[name].epoch, name))
    members = holders[newest].members
    absent = [name for name in members if name not in holders and not _lost(name, now)]
    later = [name for name in now.history.there if name not in holders and not _lost(name, now)]
    if holders[newest].epoch < now.history.epoch and later:
        return Decision(
            Do.WAIT,
            f"{_list(later)} continued without this node: power on the hosts that are off, or "
            "remove them (bob remove-node)",
        )
    if 2 * len(absent) > len(members):
        return Decision(
            Do.WAIT,
            f"{_list(absent)} may have continued without this node: power on the hosts that are "
            "off, or remove them (bob remove-node)",
        )
    emptied = [name for name in members if name in now.nodes and name not in holders]
    if 2 * len(emptied) > len(members):
        why = f"{_list(emptied)} lost their data, so no quorum queue could elect a leader"
        return Decision(Do.ASIDE, why, after=BOOT)
    if newest != me:
        return Decision(Do.WAIT, f"{_host(newest)} has the newest data and bootstraps")
    if late := sorted(n for n, node in holders.items() if node.phase is not Phase.WAITING):
        return Decision(Do.WAIT, f"{_list(late)} is starting")
    missing = f" without {_list(absent)}" if absent else ""
    return Decision(Do.FORCE, f"force-booting{missing}: no node can have newer data", after=BOOT)


def _tend(me: str, now: Situation) -> Decision:
    """A node that runs. One of them does what is to be done once."""
    own = now.nodes[me]
    strangers = sorted(
        name
        for name, node in now.nodes.items()
        if node.phase is Phase.RUNNING and name not in own.members and me not in node.members
    )
    if strangers:
        return Decision(Do.WAIT, f"running, but {_list(strangers)} formed a separate cluster")
    if own.vhosts_down:
        return Decision(Do.VHOSTS, f"{', '.join(own.vhosts_down)} is down here", after=1.0)
    if own.leaderless and set(own.there) == set(own.members):
        return Decision(Do.ELECT, "quorum queues have no leader", after=2 * SOON)
    if own.new_definitions:
        return Decision(Do.IMPORT, "users or virtual hosts have changed", after=1.0)
    if me != min(own.there, default=me):
        return Decision(Do.WAIT, f"running with {_list(own.there)}")
    for name in sorted(set(own.members) - set(own.there)):
        if name in now.nodes and now.nodes[name].phase is not Phase.EMPTY:
            continue  # it comes
        if _lost(name, now):
            return Decision(Do.FORGET, f"{_host(name)} has left", name, SOON)
        if 0 < now.count <= len(own.there):
            why = f"all {now.count} instances run without {_host(name)}"
            return Decision(Do.FORGET, why, name, 2 * SOON)
    if own.lacking:
        name = min(own.lacking)
        return Decision(Do.GROW, f"queues have no replica on {_host(name)}", name, SOON)
    if own.flags and set(own.there) == set(own.members) and len(own.there) >= now.count > 0:
        return Decision(Do.FLAGS, "a later version needs the new feature flags", after=ROLLBACK)
    return Decision(Do.WAIT, f"running with {_list(own.there)}")


def written(me: str, now: Situation) -> History | None:
    """The history as it has to be written down, by one of those that run; None: it is right."""
    own = now.nodes[me]
    there = tuple(sorted(own.there))
    if own.phase is not Phase.RUNNING or me != min(there, default=""):
        return None
    if 2 * len(there) <= len(own.members) or there == now.history.there:
        return None
    return History(max(now.history.epoch, own.epoch) + 1, there)


def _has_data(node: Node | None) -> bool:
    return node is not None and node.phase not in (Phase.EMPTY, Phase.JOINING)


def _lost(name: str, now: Situation) -> bool:
    """Its data does not come back: the host was removed, or its disk is empty."""
    if name in now.nodes:
        return not _has_data(now.nodes[name])
    return bool(now.places) and name not in now.places


def _host(name: str) -> str:
    return name.partition("@")[2] or name


def _list(names: tuple[str, ...] | list[str]) -> str:
    return ", ".join(_host(name) for name in sorted(names))


def dump(record: Node | History) -> bytes:
    """A record as it is kept in Consul."""
    return json.dumps(asdict(record)).encode()


def load_node(value: bytes) -> Node:
    """Raises `ValueError`. Fields of a newer version are left out."""
    found = _known(Node, value)
    return Node(**{**found, "phase": Phase(found.get("phase", ""))})


def load_history(value: bytes) -> History:
    """Raises `ValueError`."""
    return History(**_known(History, value))


def _known(kind: type, value: bytes) -> dict[str, Any]:
    try:
        document = json.loads(value)
        return {
            each.name: tuple(document[each.name])
            if isinstance(document[each.name], list)
            else document[each.name]
            for each in fields(kind)
            if each.name in document
        }
    except (TypeError, KeyError) as error:
        raise ValueError(f"not a record: {error}") from None
