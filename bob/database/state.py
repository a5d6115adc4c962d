"""Database state, derived from the records that the Galera sidecars publish.

This module calls the same pure functions of `galera_bootstrap` as the sidecars, so the operator
sees the decisions that the nodes actually take.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property

from bob.clients.consul import Consul
from bob.errors import BobError, PreflightRefused, UsageError
from bob.keys import GALERA
from bob.services.specs import read_spec
from galera_bootstrap.decide import all_well, decide
from galera_bootstrap.facts import Data, NodeFacts, Server
from galera_bootstrap.situation import Decision, Do, Situation, situation

SERVICE = "mariadb"
RECORDS = f"{GALERA}{SERVICE}/"
BEGINS = (Do.FOUND, Do.SEED, Do.SEED_ALIVE)
WELL = (Do.RUN, Do.CATCH_UP, Do.ADOPT)  # normal actions of a healthy member
EXPLAIN = "For the state of each node: bob db explain"


@dataclass(frozen=True)
class Database:
    """A snapshot of the database cluster.

    `unreadable` maps each invalid record to its error. `plain` lists the nodes whose instance
    publishes no records: a standalone database that an older Bob deployed without a sidecar.
    """

    now: Situation
    unreadable: Mapping[str, str] = field(default_factory=dict)
    plain: tuple[str, ...] = ()

    @property
    def members(self) -> tuple[str, ...]:
        """The nodes of the service."""
        return self.now.members

    @cached_property
    def decisions(self) -> Mapping[str, Decision]:
        """The next action of each reporting node, with the reason."""
        return {name: decide(name, self.now) for name in self.now.nodes}

    @property
    def running(self) -> tuple[str, ...]:
        """The nodes in a Galera primary component."""
        return tuple(self.now.those(Server.PRIMARY))

    @property
    def writer(self) -> str:
        """The node that accepts client writes, or "" if there is none."""
        history = self.now.history
        first = history.writers[0] if history and history.writers else ""
        return first if self.has_joined(first) and self.now.nodes[first].writable else ""

    def has_joined(self, name: str) -> bool:
        """Return whether a node serves the current cluster's data.

        The cluster id is compared because the node's record may be a few seconds old.
        """
        node, history = self.now.nodes.get(name), self.now.history
        if node is None or node.server is not Server.PRIMARY or history is None:
            return False
        return node.position is not None and history.cluster in ("", node.position.cluster)

    @property
    def gone(self) -> bool:
        """Whether every node reports that it has no data."""
        nodes = self.now.nodes.values()
        all_say = bool(nodes) and not self.now.silent()
        return all_say and all(each.data is Data.EMPTY for each in nodes)

    def behind(self, name: str) -> int | None:
        """Return how many known transactions a node lacks, or None if that is unknown."""
        places = {other: each.position for other, each in self.now.nodes.items() if each.position}
        own = places.get(name)
        if own is None or not own.known or self.now.nodes[name].data is Data.TORN:
            return None
        if all_well(self.now):  # positions are then published rarely; flow control bounds the lag
            return 0
        newest = max(each.number for each in places.values() if each.cluster == own.cluster)
        return newest - own.number

    @cached_property
    def losses(self) -> Mapping[str, str]:
        """The result of `without` for each running node."""
        return {name: self.without(name) for name in self.running}

    def without(self, lost: str) -> str:
        """Describe the impact of losing a running node now; "" if the others carry on."""
        rest = _after_loss(self.now, lost)
        if rest.those(Server.PRIMARY):
            return ""
        if any(decide(name, rest).do in BEGINS for name in rest.nodes):
            return "the database stops for about a minute"
        return f"the database stops until {lost} is back"

    def complaints(self) -> tuple[str, ...]:
        """List the problems that need attention, cluster-wide ones first."""
        if self.plain:
            return ()
        found = [] if self.writer else ["there is no writer"]
        for name in self.members:
            node = self.now.nodes.get(name)
            if node is None:
                key = next((key for key in self.unreadable if key.endswith(f"/{name}")), "")
                why = (
                    self.unreadable.get(key) or "is not reporting: its host or its instance is down"
                )
                found.append(f"{name}: {why}" if key else f"{name} {why}")
            elif node.server is not Server.PRIMARY or self.decisions[name].do not in WELL:
                found.append(f"{name}: {told(node, self.decisions[name])}")
        whole = (f"{key}: {why}" for key, why in self.unreadable.items() if "/" not in key)
        return (*whole, *found)


def told(node: NodeFacts, decision: Decision) -> str:
    """Describe in one sentence what a node is doing and why."""
    waits = " (waiting for an operator)" if decision.do is Do.ASK else ""
    note = f"; {node.note}" if node.note and node.note not in decision.why else ""
    return f"{decision.why}{note if node.server is not Server.PRIMARY else ''}{waits}"


def look(consul: Consul) -> Database:
    """Read the database's state. Raises `UsageError` if it is not deployed."""
    spec = read_spec(consul, SERVICE)
    if spec is None:
        raise UsageError(
            f"the service {SERVICE} is not deployed", cure=f"Deploy it: bob deploy {SERVICE}"
        )
    records = {e.key.removeprefix(RECORDS): e.value for e in consul.kv.list(RECORDS)}
    now, unreadable = situation(spec.nodes, records)
    plain = () if records else tuple(sorted(consul.catalog.passing_nodes(SERVICE)))
    return Database(now, unreadable, plain)


def refusal(database: Database, node: str) -> BobError | None:
    """Return the error that rules out `bob db accept` for this node, or None if it is allowed.

    If all data is gone, `node` is the one that bootstraps an empty database.
    """
    now, names = database.now, ", ".join(database.members)
    if node not in database.members:
        return UsageError(
            f"{node} is not a database node", cure=f"The database nodes are: {names}."
        )
    if database.plain:
        return PreflightRefused(
            f"the database on {', '.join(database.plain)} is the only copy: there is nothing to "
            "choose"
        )
    if running := database.running:
        asks = [name for name, each in database.decisions.items() if each.do is Do.ASK]
        if not asks:
            return PreflightRefused(
                f"the database is running on {', '.join(running)}: no decision is needed"
            )
        return PreflightRefused(
            f"the database is running on {', '.join(running)}, and {asks[0]} is waiting for "
            f"something else: {database.decisions[asks[0]].why}",
            cure=EXPLAIN,
        )
    for name, each in database.decisions.items():
        waits = each.do is Do.SEED and each.after  # for data that the seed would lack
        if (each.do in BEGINS and not waits) or now.nodes[name].server is Server.STARTING:
            return PreflightRefused(
                f"{name} bootstraps automatically, and no data is at risk: {each.why}",
                cure="Watch it: bob db status",
            )
    if node not in now.nodes:
        others = ", ".join(now.nodes) or "none"
        return PreflightRefused(
            f"{node} is not reporting, so its data cannot be used",
            cure=f"Power its host on, or choose a node that is up: {others}.",
        )
    if now.nodes[node].data is Data.EMPTY and not database.gone:
        silent = ", ".join(now.silent())
        more = f", and {silent} may have some but is not reporting" if silent else ""
        return PreflightRefused(f"{node} has no data{more}", cure=EXPLAIN)
    return None


def _after_loss(now: Situation, lost: str) -> Situation:
    """Simulate the loss of a node. The rest of its component stays primary only as a majority."""
    rest = {}
    for name, node in now.nodes.items():
        if name == lost:
            continue
        group = tuple(other for other in node.group if other != lost)
        if node.server is Server.PRIMARY and 2 * len(group) <= len(node.group):
            node = replace(node, server=Server.CUT_OFF, writable=False)
        rest[name] = replace(node, group=group)
    return replace(now, nodes=rest)
