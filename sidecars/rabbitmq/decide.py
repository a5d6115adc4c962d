"""Decides a RabbitMQ node's next action from the records of all nodes. Pure.

this node                 condition                            action
has no data               a cluster is running                 join it, never form another
                          no node has or may bring data        form one, under a lock
has data                  the running cluster has removed it   set the data aside, join
                          otherwise                            start
has data, keeps crashing  a member runs, or all have reported  set the data aside, join
waits for lost members    the missing ones are no majority     force-boot, under a lock
                          most members have lost their data    set its own data aside too
runs                      a virtual host is down here          start the virtual host
                          the definitions have changed         import them
runs, first by name       a member has left                    remove the member
                          a queue lacks a replica on a member  add the replica
runs, as do all members   a queue has no leader                trigger an election

On its own a node waits forever for lost members, since any of them may have been the last one
running. But a minority pauses (`pause_minority`), so the missing members cannot have made progress
unless they form a majority.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, fields
from enum import StrEnum
from typing import Any

SOON = 5.0  # seconds; other nodes' records may be one cycle old
BOOT = 20.0  # hosts powered on together come up within this time
MAX_FAILED_STARTS = 3
RETRY = 60.0  # seconds before each further start
ROLLBACK = 600.0  # delays feature flags: the previous version cannot read their data


class Phase(StrEnum):
    """A node's startup phase."""

    EMPTY = "empty"  # no data; the server is not started
    JOINING = "joining"  # no data yet; the server is looking for its peers
    STOPPED = "stopped"  # has data; the server is not started
    STARTING = "starting"
    WAITING = "waiting"  # for members that it needs in order to boot, or for a majority
    RUNNING = "running"


@dataclass(frozen=True)
class Node:
    """The state that a node publishes. Members have RabbitMQ's names: rabbit@ADDRESS."""

    phase: Phase
    members: tuple[str, ...] = ()
    """The cluster members known to this node, including those that are down."""
    there: tuple[str, ...] = ()
    """The running members."""
    lacking: tuple[str, ...] = ()
    """Running members on which some quorum queue has no replica."""
    alarms: tuple[str, ...] = ()
    """The resource alarms that block publishers: "memory", "disk"."""
    flags: int = 0
    """The number of disabled feature flags."""
    epoch: int = 0
    """The epoch of the last majority that included this node; see `History`."""
    leaderless: int = 0
    """The number of quorum queues whose local replica knows no leader."""
    vhosts_down: tuple[str, ...] = ()
    """Virtual hosts that refuse connections on this node."""
    new_definitions: bool = False
    failed_starts: int = 0
    """How many times in a row the server exited before it served."""


@dataclass(frozen=True)
class History:
    """The last running majority. `epoch` increases with every change."""

    epoch: int = 0
    there: tuple[str, ...] = ()


@dataclass(frozen=True)
class Situation:
    """The input to `decide`. `nodes` holds the records of live sidecars, by node name."""

    nodes: Mapping[str, Node]
    history: History = History()
    count: int = 0
    """The desired number of instances; 0 if unknown."""
    places: tuple[str, ...] = ()
    """The nodes on which instances may be placed; empty if unknown."""
    beginner: str = ""
    """The holder of the bootstrap lock."""


class Do(StrEnum):
    """The actions that a node can take."""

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
    """An action to take once it has held for `after` seconds. `target` is the affected member."""

    do: Do
    why: str
    target: str = ""
    after: float = field(default=0.0, compare=False)


def decide(me: str, now: Situation) -> Decision:
    """Choose the next action for the node `me`."""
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
        # A crash also stops this sidecar and removes its record. Pause first, so that other
        # crashing nodes can see the record.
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
    """Return whether all desired nodes are running, see each other and report no problems."""
    names = tuple(sorted(now.nodes))
    return len(names) == now.count and all(
        node.phase is Phase.RUNNING
        and node.there == node.members == names
        and not (node.alarms or node.leaderless or node.vhosts_down)
        for node in now.nodes.values()
    )


def _has_torn_data(me: str, now: Situation) -> bool:
    """Return whether a crashing node should continue without its data.

    The node keeps retrying while a member that may hold the same messages has not reported.
    """
    own = now.nodes[me]
    if own.failed_starts < MAX_FAILED_STARTS:
        return False
    others = [name for name in own.members if name != me]
    if any(name in now.nodes and now.nodes[name].phase is Phase.RUNNING for name in others):
        return True
    return all(name in now.nodes or _lost(name, now) for name in others)


def _enter(me: str, now: Situation, running: list[str]) -> Decision:
    """Decide whether a node without data should join a cluster, form one or wait."""
    if running:
        if any(me in now.nodes[name].members for name in running):
            # The node has lost writes that it acknowledged, so it must not vote as its old self.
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
    """Decide whether a node that waits for members may force-boot while none is running."""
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
    """Choose a running node's next action. Only the first by name makes cluster-wide changes."""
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
            continue  # the member is coming back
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
    """Return the new history to store, or None if it is current or not this node's to write."""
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
    """Return whether a member's data is gone: its host was removed, or its disk is empty."""
    if name in now.nodes:
        return not _has_data(now.nodes[name])
    return bool(now.places) and name not in now.places


def _host(name: str) -> str:
    return name.partition("@")[2] or name


def _list(names: tuple[str, ...] | list[str]) -> str:
    return ", ".join(_host(name) for name in sorted(names))


def dump(record: Node | History) -> bytes:
    """Serialise a record for Consul."""
    return json.dumps(asdict(record)).encode()


def load_node(value: bytes) -> Node:
    """Parse a node record, ignoring a newer version's fields. Raises `ValueError`."""
    found = _known(Node, value)
    return Node(**{**found, "phase": Phase(found.get("phase", ""))})


def load_history(value: bytes) -> History:
    """Parse a history record. Raises `ValueError`."""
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
