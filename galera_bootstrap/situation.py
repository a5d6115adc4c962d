"""What all nodes of a database say together, and what a node can do then."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from galera_bootstrap.facts import (
    Data,
    History,
    NodeFacts,
    Server,
    Unreadable,
    load_facts,
    load_history,
)

# Records of a cluster in Consul, below its own prefix. Those that end with "/" are one per node.
NODES, HISTORY, LOST, ACCEPTED = "nodes/", "history", "lost/", "accepted"

# Consul ends the session of a dead program after its TTL at the earliest, and after twice as long
# at the latest: until then the record of a dead node says that its server runs.
TTL = 10.0
EXPIRE = 2 * TTL
# A server that is cut off rejoins whatever group it meets, and nobody compares their data. So it
# ends by itself before the others may begin without it.
FENCE = TTL - 3.0
# So long a finding has to hold before anything is done that others would have to agree with.
SETTLE = EXPIRE + 5.0
# A busy host can lose its session, and its record with it. It has this long to write a new one.
REGISTER = TTL + 5.0
# A group comes together by itself some seconds after its network is back.
HEAL = 20.0
# Everybody is alive and connected, and still nobody takes writes: rare, and mostly over at once.
STUCK = 60.0


class Do(StrEnum):
    """What a node can do."""

    RUN = "run"
    """Go on as it is."""
    WAIT = "wait"
    FOUND = "found"
    """Make a new database, and begin the first epoch with it."""
    SEED = "seed"
    """Begin an epoch with the data that is here."""
    SEED_ALIVE = "seed alive"
    """The same with a server that runs."""
    JOIN = "join"
    """Start, and get from the others what is missing."""
    SET_ASIDE = "set aside"
    """Keep a copy of the data, and join with an empty folder."""
    STOP = "stop"
    """End the server, to decide again."""
    ADOPT = "adopt"
    """Write down the history of a cluster that runs and has none."""
    CATCH_UP = "catch up"
    """Note on this node that its data is of the current epoch."""
    ASK = "ask"
    """Tell a person: no way is safe."""


@dataclass(frozen=True)
class Decision:
    """What to do, why, and for how many seconds it has to be the answer before it is done."""

    do: Do
    why: str
    after: float = 0.0


@dataclass(frozen=True)
class Situation:
    """Everything that a decision depends on."""

    members: tuple[str, ...]
    """The nodes of the service; the first one is that of the first deployment."""
    nodes: Mapping[str, NodeFacts]
    """Those that say something of themselves now."""
    history: History | None = None
    lost: frozenset[str] = field(default_factory=frozenset)
    """Nodes whose data will not come back, as somebody has said."""
    accepted: str = ""
    """The node whose data is to be used, as a person has decided, whatever is lost with it."""

    def silent(self) -> list[str]:
        """Members that may have data, and say nothing."""
        return [name for name in self.members if name not in self.nodes and name not in self.lost]

    def emptied(self) -> list[str]:
        """Members whose folder is empty: what was in it, nobody can compare."""
        empty = (name for name, each in self.nodes.items() if each.data is Data.EMPTY)
        return [name for name in empty if name not in self.lost]

    def holders(self) -> dict[str, NodeFacts]:
        """The nodes that have data of any kind."""
        return {name: each for name, each in self.nodes.items() if each.data is not Data.EMPTY}

    def those(self, *servers: Server) -> dict[str, NodeFacts]:
        """The nodes whose server is in one of these states, in the order of the members."""
        names = (*self.members, *sorted(self.nodes.keys() - {*self.members}))
        return {
            name: self.nodes[name]
            for name in names
            if name in self.nodes and self.nodes[name].server in servers
        }


def situation(
    members: tuple[str, ...], records: Mapping[str, bytes]
) -> tuple[Situation, dict[str, str]]:
    """What the records of a cluster say, and why some of them cannot be read, by their keys.

    An epoch is written down before any node has it. So a history that nodes have outlived came out
    of a backup of Consul, and counts as lost.
    """
    nodes, history, unreadable = {}, None, {}
    for key, value in records.items():
        try:
            if key.startswith(NODES):
                nodes[key.removeprefix(NODES)] = load_facts(value)
            elif key == HISTORY:
                history = load_history(value)
        except Unreadable as error:
            unreadable[key] = str(error)
    if history and any(node.epoch > history.epoch for node in nodes.values()):
        history = None
    lost = frozenset(key.removeprefix(LOST) for key in records if key.startswith(LOST))
    accepted = records.get(ACCEPTED, b"").decode(errors="replace")
    return Situation(members, nodes, history, lost, accepted), unreadable


def listed(nodes: Iterable[str]) -> str:
    """Names for people."""
    return ", ".join(nodes)
