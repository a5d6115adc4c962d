"""Nobody runs: which node begins, and with whose data.

This is where data could be lost: a node that is one transaction behind, and is started first, makes
the others throw that transaction away, or keep it alone for ever. So a node begins only if no other
can have more than it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping

from galera_bootstrap.facts import Data, History, NodeFacts, Server, View
from galera_bootstrap.situation import HEAL, SETTLE, STUCK, Decision, Do, Situation, listed


def begin(me: str, now: Situation) -> Decision:
    """What the node `me` has to do while no server runs that takes writes, and none starts."""
    if now.history is None:
        return _first(me, now)
    if now.history.opened == 0 and not now.holders():
        return _again(me, now, now.history)
    return _recover(me, now, now.history)


def _first(me: str, now: Situation) -> Decision:
    """Nobody runs, and there is no history: a first deployment, or a history that was lost."""
    first = now.members[0] if now.members else me
    holders = now.holders()
    if now.accepted in holders:
        if now.accepted == me:
            return Decision(Do.SEED, "an operator chose this node's data")
        return Decision(Do.WAIT, f"{now.accepted} bootstraps: an operator chose its data")
    if set(holders) == {first} and holders[first].data is Data.SINGLE:
        # It was the only node of a service that grows: the others come when it serves.
        if first == me:
            return Decision(Do.SEED, "this node has the only database")
        return Decision(Do.WAIT, f"{first} bootstraps from its standalone database")
    if silent := now.silent():
        return Decision(Do.WAIT, f"{listed(silent)} may have data and has not reported yet")
    if not holders:
        first = next((name for name in now.members if name in now.nodes), me)
        if first == me:
            return Decision(Do.FOUND, "no node has data")
        return Decision(Do.WAIT, f"{first} creates the database")
    epoch = max(each.epoch for each in holders.values())
    if epoch == 0 and len(holders) == 1:
        name, only = next(iter(holders.items()))
        if only.data is Data.SINGLE or (only.data is Data.WHOLE and _placed(only)):
            if name == me:
                return Decision(Do.SEED, "this node has the only database")
            return Decision(Do.WAIT, f"{name} bootstraps from its standalone database")
    clusters = {
        each.position.cluster
        for each in holders.values()
        if each.position and each.epoch == epoch and each.position.known
    }
    if epoch and len(clusters) == 1:  # what lies beside the data tells as much
        known = History(epoch, clusters.pop(), starts=(-1,), seed="", opened=epoch)
        return _recover(me, now, known)
    return Decision(Do.ASK, f"cannot determine which data is the newest: {_table(now)}", SETTLE)


def _again(me: str, now: Situation, history: History) -> Decision:
    """A first epoch was begun, and no client ever wrote: no data can be lost."""
    first = next((name for name in (history.seed, *now.members) if name in now.nodes), me)
    if first == me:
        return Decision(Do.FOUND, "no node has data", 0.0 if me == history.seed else HEAL)
    return Decision(Do.WAIT, f"{first} creates the database")


def _placed(node: NodeFacts) -> bool:
    return node.position is not None and node.position.known


def _recover(me: str, now: Situation, history: History) -> Decision:
    """Nobody runs: find the node that has everything, and begin with it."""
    fit = {name: each for name, each in now.nodes.items() if _is_fit(name, each, history)}
    begun = fit.get(history.seed)
    missing, patience = "", 0.0
    if now.accepted in now.holders():
        fit = {now.accepted: now.nodes[now.accepted]}
    elif begun and begun.epoch < history.epoch and _number(begun) == history.start:
        fit = {history.seed: begun}  # it was chosen, and nobody could join it yet
    elif contradiction := _contradiction(now, history, fit):
        return contradiction
    elif missing := _missing(now, history, fit):
        last, patience = _of_last_group(fit), now.nodes[me].patience
        # A write reaches all servers of the group before it is acknowledged, and their disks later.
        if runs := {name: each for name, each in last.items() if each.server is Server.CUT_OFF}:
            fit, missing = runs, ""
        elif not (last and patience):
            return Decision(Do.WAIT, missing) if now.silent() else Decision(Do.ASK, missing, SETTLE)
    top = max(_number(each) for each in fit.values())
    alive = now.those(Server.CUT_OFF)
    if alive and not _together(alive):
        return Decision(Do.WAIT, f"{listed(alive)} are running but cannot reach each other")
    seed = _first_of([name for name, each in fit.items() if _number(each) == top], now, history)
    if seed != me:
        if me in alive and seed not in alive:
            return Decision(Do.STOP, f"{seed} has newer data and bootstraps", HEAL)
        return Decision(Do.WAIT, missing or f"{seed} bootstraps: no node has newer data")
    if me in alive:
        everybody = len(alive) == len(now.members)
        why = f"its component has no quorum, and no node has newer data: {top}"
        return Decision(Do.SEED_ALIVE, why, STUCK if everybody else HEAL)
    if alive:
        return Decision(Do.WAIT, f"{listed(alive)} has older data and must stop first")
    if missing:
        why = f"{missing}; after {patience / 60:g} minutes this node bootstraps without it"
        return Decision(Do.SEED, why, patience)
    return Decision(Do.SEED, f"no node has newer data than this one: {top}")


def _together(alive: Mapping[str, NodeFacts]) -> bool:
    """Whether servers that are cut off are in one group.

    Such a server knows how many others it reaches, but not their names.
    """
    sizes = {len(each.group) for each in alive.values()}
    return len(sizes) == 1 and sizes.pop() >= len(alive)


def _is_fit(name: str, node: NodeFacts, history: History) -> bool:
    """Whether an epoch may begin with the data of a node."""
    if node.data is Data.SINGLE:  # it was to begin with this one, and did not come to it
        return name == history.seed and not history.cluster
    return (
        node.data is Data.WHOLE
        and node.position is not None
        and node.position.known
        and history.cluster in ("", node.position.cluster)
        and (
            node.epoch >= history.opened
            or (name == history.seed and node.epoch + 1 == history.epoch)
        )
    )


def _contradiction(
    now: Situation, history: History, fit: Mapping[str, NodeFacts]
) -> Decision | None:
    """Why what the nodes say of their data does not fit together; None when it does."""
    if not fit:
        silent = now.silent()
        do = Do.WAIT if silent else Do.ASK
        return Decision(do, f"no usable data so far: {_table(now)}", 0.0 if silent else SETTLE)
    top = max(_number(each) for each in fit.values())
    alone = [name for name, each in fit.items() if each.alone]
    if len(alone) > 1:
        why = f"split brain: {listed(sorted(alone))} each continued alone"
        return Decision(Do.ASK, why, SETTLE)
    if alone and _number(fit[alone[0]]) < top:
        return Decision(Do.ASK, f"{alone[0]} continued alone but has less data than others", SETTLE)
    ahead = [
        name
        for name, each in now.nodes.items()
        if each.data is Data.TORN
        and each.position
        and each.position.cluster == history.cluster
        and each.position.number > top
    ]
    if ahead:
        return Decision(Do.ASK, f"{listed(sorted(ahead))} has newer data, which is damaged", SETTLE)
    return None


def _missing(now: Situation, history: History, fit: Mapping[str, NodeFacts]) -> str:
    """Who else may have more on its disk than the fit nodes; "" when nobody can."""
    if history.opened == 0 or any(each.alone for each in fit.values()):
        return ""
    # All that was acknowledged is on the node that took the writes, and on who has more than it.
    if history.writers and set(history.writers) <= fit.keys():
        return ""
    if any(told == len(view.members) for view, told in _last_groups(fit.values())):
        return ""
    if silent := now.silent():
        return f"{listed(silent)} may have newer data and is not reporting"
    if emptied := now.emptied():
        return f"{listed(emptied)} is empty and may have had newer data: {_table(now)}"
    return ""


def _of_last_group(nodes: Mapping[str, NodeFacts]) -> dict[str, NodeFacts]:
    """The nodes without which no writes were taken any more: at least half of a group, and it was
    the last one of each of them."""
    last = {view.id for view, told in _last_groups(nodes.values()) if 2 * told >= len(view.members)}
    return {name: each for name, each in nodes.items() if each.view and each.view.id in last}


def _last_groups(nodes: Iterable[NodeFacts]) -> list[tuple[View, int]]:
    """What was somebody's last group, and how many of its members say so."""
    views = {(each.view.id, each.view.own): each.view for each in nodes if each.view is not None}
    told = Counter(group for group, _ in views)
    return [(view, told[view.id]) for view in views.values()]


def _first_of(names: Iterable[str], now: Situation, history: History) -> str:
    """One of several with the same data: alive, able to start, the last writer, member order."""
    order = {name: place for place, name in enumerate(now.members)}
    return min(
        names,
        key=lambda name: (
            now.nodes[name].server is not Server.CUT_OFF,
            now.nodes[name].cannot_start,
            name not in history.writers[:1],
            order.get(name, len(order)),
            name,
        ),
    )


def _number(node: NodeFacts) -> int:
    return node.position.number if node.position else -1


def _table(now: Situation) -> str:
    """All nodes in one line, for people."""
    said = []
    for name in now.members:
        node = now.nodes.get(name)
        place = f" up to {node.position.number}" if node and node.position else ""
        epoch = f" of epoch {node.epoch}" if node and node.epoch else ""
        said.append(f"{name} {node.data}{place}{epoch}" if node else f"{name} not reporting")
    return "; ".join(said)
