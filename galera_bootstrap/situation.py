"""The combined state of all database nodes, the possible actions, and their timeouts."""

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

# Consul keys under the cluster's prefix. Those ending in "/" have one record per node.
NODES, HISTORY, LOST, ACCEPTED = "nodes/", "history", "lost/", "accepted"

# Consul expires a dead process's session after one to two TTLs. Until then, a dead node's record
# still reports its server as running.
TTL = 10.0
EXPIRE = 2 * TTL
# A non-primary server rejoins any component that it meets, without any comparison of data. So it
# must stop itself before the others may bootstrap without it.
FENCE = TTL - 3.0
# How long a finding must hold before any action that needs the other nodes' agreement.
SETTLE = EXPIRE + 5.0
# A busy host can lose its session, and its record with it. It has this long to write a new one.
REGISTER = TTL + 5.0
# A component re-forms by itself a few seconds after its network recovers.
HEAL = 20.0
# The wait when all nodes are running and connected but not primary; rare, and usually brief.
STUCK = 60.0


class Do(StrEnum):
    """The actions available to a node."""

    RUN = "run"
    """Keep running."""
    WAIT = "wait"
    FOUND = "found"
    """Create a new database and start the first epoch with it."""
    SEED = "seed"
    """Bootstrap a new epoch from the local data."""
    SEED_ALIVE = "seed alive"
    """Bootstrap a new epoch from a server that is already running."""
    JOIN = "join"
    """Start the server and fetch the missing state from the cluster."""
    SET_ASIDE = "set aside"
    """Keep a copy of the data, and join with an empty directory."""
    STOP = "stop"
    """Kill the server, then decide again."""
    ADOPT = "adopt"
    """Record the history of a running cluster that has none."""
    CATCH_UP = "catch up"
    """Record locally that this node's data belongs to the current epoch."""
    ASK = "ask"
    """Ask an operator, because no action is safe."""


@dataclass(frozen=True)
class Decision:
    """An action, its reason, and the seconds for which the decision must hold before acting."""

    do: Do
    why: str
    after: float = 0.0


@dataclass(frozen=True)
class Situation:
    """Everything that a decision depends on."""

    members: tuple[str, ...]
    """The service's nodes, starting with the node of the initial deployment."""
    nodes: Mapping[str, NodeFacts]
    """The facts of the nodes that are currently reporting."""
    history: History | None = None
    lost: frozenset[str] = field(default_factory=frozenset)
    """Nodes whose data has been declared permanently lost."""
    accepted: str = ""
    """The node whose data an operator has chosen, accepting any resulting loss."""

    def silent(self) -> list[str]:
        """Return the members that may have data but are not reporting."""
        return [name for name in self.members if name not in self.nodes and name not in self.lost]

    def emptied(self) -> list[str]:
        """Return the members with an empty directory, whose former data cannot be compared."""
        empty = (name for name, each in self.nodes.items() if each.data is Data.EMPTY)
        return [name for name in empty if name not in self.lost]

    def holders(self) -> dict[str, NodeFacts]:
        """Return the nodes that have data of any kind."""
        return {name: each for name, each in self.nodes.items() if each.data is not Data.EMPTY}

    def those(self, *servers: Server) -> dict[str, NodeFacts]:
        """Return the nodes whose server is in one of these states, in member order."""
        names = (*self.members, *sorted(self.nodes.keys() - {*self.members}))
        return {
            name: self.nodes[name]
            for name in names
            if name in self.nodes and self.nodes[name].server in servers
        }


def situation(
    members: tuple[str, ...], records: Mapping[str, bytes]
) -> tuple[Situation, dict[str, str]]:
    """Parse the cluster's records into a `Situation`, plus the parse errors by key.

    An epoch is recorded before any node has it. So a history that is behind any node was restored
    from a Consul backup, and is treated as lost.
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
    """Join node names for a message."""
    return ", ".join(nodes)
