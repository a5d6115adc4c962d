"""Seed selection: which node bootstraps the cluster when there is no primary component.

This is where data could be lost. If a node that is one transaction behind bootstraps, the others
must either discard that transaction or diverge permanently. So a node bootstraps only if no other
can be ahead of it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping

from galera_bootstrap.facts import Data, History, NodeFacts, Server, View
from galera_bootstrap.situation import HEAL, SETTLE, STUCK, Decision, Do, Situation, listed


def begin(me: str, now: Situation) -> Decision:
    """Decide what node `me` does while no server is primary or starting."""
    if now.history is None:
        return _first(me, now)
    if now.history.opened == 0 and not now.holders():
        return _again(me, now, now.history)
    return _recover(me, now, now.history)


def _first(me: str, now: Situation) -> Decision:
    """Choose a seed when there is no history: on first deployment, or after it was lost."""
    first = now.members[0] if now.members else me
    holders = now.holders()
    if now.accepted in holders:
        if now.accepted == me:
            return Decision(Do.SEED, "an operator chose this node's data")
        return Decision(Do.WAIT, f"{now.accepted} bootstraps: an operator chose its data")
    if set(holders) == {first} and holders[first].data is Data.SINGLE:
        # A single-node service is being scaled up: the others start once this node serves.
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
    if epoch and len(clusters) == 1:  # the epoch files beside the data can replace the history
        known = History(epoch, clusters.pop(), starts=(-1,), seed="", opened=epoch)
        return _recover(me, now, known)
    return Decision(Do.ASK, f"cannot determine which data is the newest: {_table(now)}", SETTLE)


def _again(me: str, now: Situation, history: History) -> Decision:
    """Retry creating the database. No client has ever written, so no data can be lost."""
    first = next((name for name in (history.seed, *now.members) if name in now.nodes), me)
    if first == me:
        return Decision(Do.FOUND, "no node has data", 0.0 if me == history.seed else HEAL)
    return Decision(Do.WAIT, f"{first} creates the database")


def _placed(node: NodeFacts) -> bool:
    return node.position is not None and node.position.known


def _recover(me: str, now: Situation, history: History) -> Decision:
    """Find the node that has every transaction, and bootstrap from it."""
    fit = {name: each for name, each in now.nodes.items() if _is_fit(name, each, history)}
    begun = fit.get(history.seed)
    missing, patience = "", 0.0
    if now.accepted in now.holders():
        fit = {now.accepted: now.nodes[now.accepted]}
    elif begun and begun.epoch < history.epoch and _number(begun) == history.start:
        fit = {history.seed: begun}  # already chosen, and no node can have joined it yet
    elif contradiction := _contradiction(now, history, fit):
        return contradiction
    elif missing := _missing(now, history, fit):
        last, patience = _of_last_group(fit), now.nodes[me].patience
        # A write reaches every server of the component before it is acknowledged, but their disks
        # only later.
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
    """Return whether the running non-primary servers form a single component.

    Such a server knows how many peers it reaches, but not their names.
    """
    sizes = {len(each.group) for each in alive.values()}
    return len(sizes) == 1 and sizes.pop() >= len(alive)


def _is_fit(name: str, node: NodeFacts, history: History) -> bool:
    """Return whether a node's data is eligible to seed a new epoch."""
    if node.data is Data.SINGLE:  # only if chosen as the seed, but never bootstrapped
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
    """Return a decision to wait or ask if the reported data is unusable or inconsistent."""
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
    """Return why another node may be ahead of the eligible ones, or "" if none can be."""
    if history.opened == 0 or any(each.alone for each in fit.values()):
        return ""
    # Every acknowledged write is on the writer, and on any node that is ahead of it.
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
    """Return the nodes without which no later primary component can have formed.

    These make up at least half of a component that each of them reports as its last.
    """
    last = {view.id for view, told in _last_groups(nodes.values()) if 2 * told >= len(view.members)}
    return {name: each for name, each in nodes.items() if each.view and each.view.id in last}


def _last_groups(nodes: Iterable[NodeFacts]) -> list[tuple[View, int]]:
    """Return each reported last primary view, with the number of members that report it."""
    views = {(each.view.id, each.view.own): each.view for each in nodes if each.view is not None}
    told = Counter(group for group, _ in views)
    return [(view, told[view.id]) for view in views.values()]


def _first_of(names: Iterable[str], now: Situation, history: History) -> str:
    """Break a tie on data: prefer running, able to start, last writer, then member order."""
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
    """Summarize every member's data in one line."""
    said = []
    for name in now.members:
        node = now.nodes.get(name)
        place = f" up to {node.position.number}" if node and node.position else ""
        epoch = f" of epoch {node.epoch}" if node and node.epoch else ""
        said.append(f"{name} {node.data}{place}{epoch}" if node else f"{name} not reporting")
    return "; ".join(said)
