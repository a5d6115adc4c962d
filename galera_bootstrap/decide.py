"""A database node's next action, as a pure function of all nodes' reports.

Every node decides independently from the same records, so all reach the same result. Starting a new
epoch requires a compare-and-set on the history, so only one node can succeed.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace

from galera_bootstrap.beginning import begin
from galera_bootstrap.facts import Data, History, NodeFacts, Server, release
from galera_bootstrap.situation import FENCE, SETTLE, Decision, Do, Situation, listed

ROOM = 1.2  # times the data size, for a copy plus concurrent writes
LEAST_ROOM = 256 << 20  # bytes; a server that cannot write leaves the cluster at once
QUICK_COPY = 1 << 30  # bytes; beyond it, rsync blocks the donor for too long
SST_PROGRAMS = MARIADB_BACKUP, STUNNEL = "mariadb-backup", "stunnel"


def decide(me: str, now: Situation) -> Decision:
    """Decide what node `me` does next."""
    own = now.nodes[me]
    if own.server is Server.BROKEN:
        return Decision(Do.STOP, f"the server cannot recover without a restart: {own.note}")
    if own.server is Server.STARTING:
        if own.joins and now.history and own.joins < now.history.epoch:
            return Decision(Do.STOP, f"epoch {now.history.epoch} started while it was joining")
        return Decision(Do.RUN, "the server is starting")
    part_of = max(own.epoch, own.joins)
    if own.server is Server.CUT_OFF and now.history and part_of < now.history.epoch:
        return Decision(Do.STOP, f"epoch {now.history.epoch} started without this server")
    running = now.those(Server.PRIMARY)
    if own.server is Server.PRIMARY:
        return _running(me, now, running)
    if running:
        return _beside(own, now, running)
    if starting := now.those(Server.STARTING):
        return Decision(Do.WAIT, f"{listed(starting)} is starting")
    return begin(me, now)


def without_consul(own: NodeFacts, seconds: float, opened: int) -> Decision:
    """Decide whether to stop the server after `seconds` without a response from Consul.

    `opened` is the last epoch in which clients could write, as far as this node knows. A component
    that started a later epoch has no data that the others would wait for.
    """
    may_meet = (
        own.server is Server.CUT_OFF
        or (own.server is Server.STARTING and own.joins > 0)
        or (own.server is Server.PRIMARY and own.epoch > opened)
    )
    if may_meet and seconds >= FENCE:
        return Decision(Do.STOP, "it is fully isolated, and the others may bootstrap without it")
    return Decision(Do.WAIT, "Consul is not responding")


def sst_method(installed: Collection[str], size: int, attempts: int) -> str | None:
    """Choose how a joining node gets `size` bytes of state; None if no method is installed.

    rsync needs stunnel for TLS. It is also the fallback after earlier `attempts` have failed.
    """
    large = size >= QUICK_COPY and not attempts
    if MARIADB_BACKUP in installed and (large or STUNNEL not in installed):
        return "mariabackup"
    return "rsync" if STUNNEL in installed else None


def all_well(now: Situation) -> bool:
    """Return whether all members are in one primary component with exactly one writer."""
    running = now.those(Server.PRIMARY)
    members = set(now.members)
    whole = running.keys() == members and all(
        set(each.group) == members for each in running.values()
    )
    return whole and sum(each.writable for each in running.values()) == 1


def only_advanced(before: NodeFacts, after: NodeFacts) -> bool:
    """Whether a node has merely committed more transactions."""
    old, new = before.position, after.position
    same_cluster = old is not None and new is not None and old.cluster == new.cluster
    return same_cluster and replace(after, position=old, size=before.size) == before


def choose_writers(me: str, now: Situation) -> tuple[str, ...]:
    """Return the writer, followed by former writers that may still be accepting writes.

    A node that has left the primary component of `me` cannot accept writes, although its record may
    say otherwise for a few seconds after it dies.

    The writer keeps its role for as long as it can. A failover must be recorded, because the last
    acknowledged write is guaranteed to be on disk only on the node that accepted it.
    """
    if now.history is None:
        return ()
    group = now.nodes[me].group if now.nodes[me].server is Server.PRIMARY else ()
    able = {
        name: each
        for name, each in now.those(Server.PRIMARY).items()
        if each.epoch == now.history.epoch and (name in group or not group)
    }
    before = now.history.writers if now.history.opened == now.history.epoch else ()
    first = next((name for name in (*before[:1], now.history.seed, *able) if name in able), "")
    if not first:
        return before
    connected = {name for each in able.values() for name in each.group}
    still = (
        name
        for name in before
        if name != first
        and name in connected
        and (name not in now.nodes or now.nodes[name].writable)
    )
    return (first, *still)


def writer_is_unheard(me: str, now: Situation) -> bool:
    """Whether the writer has no record, but is still in the Galera component of `me`.

    It has probably only lost its Consul session, and a failover would drop every connection.
    """
    history = now.history
    writers = history.writers[:1] if history and history.opened == history.epoch else ()
    return any(name not in now.nodes and name in now.nodes[me].group for name in writers)


def _running(me: str, now: Situation, running: Mapping[str, NodeFacts]) -> Decision:
    """Decide for a node that is in a primary component."""
    own, history = now.nodes[me], now.history
    cluster = own.position.cluster if own.position else ""
    if history is None or (not history.cluster and history.seed == me):
        first = next(iter(running)) if history is None else me
        if first == me:
            return Decision(Do.ADOPT, "the history of this cluster is not recorded")
        return Decision(Do.RUN, "the cluster is running")
    if history.cluster and cluster != history.cluster:
        return Decision(
            Do.ASK, "this server runs a different database than the recorded one", SETTLE
        )
    others = [each for each in running.values() if each.epoch == history.epoch]
    mine = [each for each in others if set(each.group) & set(own.group)]
    if own.epoch == history.epoch:
        apart = [
            name
            for name, each in running.items()
            if each.epoch == history.epoch
            and each.group
            and own.group
            and not set(each.group) & set(own.group)
        ]
        if apart:
            return _apart(own, now, history, apart)
        return Decision(Do.RUN, "the cluster is running")
    if mine:
        return Decision(
            Do.CATCH_UP, f"this node has the data that epoch {history.epoch} started with"
        )
    if others:
        return Decision(
            Do.STOP,
            "another component accepts writes, and this one was bootstrapped outside Bob",
            SETTLE,
        )
    return Decision(Do.ASK, "this server accepts writes with the data of an older epoch", SETTLE)


def _apart(own: NodeFacts, now: Situation, history: History, apart: list[str]) -> Decision:
    """Resolve a split brain between two primary components in favour of the writer's."""
    writer = now.nodes.get(history.writers[0]) if history.writers else None
    if writer is None or writer.server is not Server.PRIMARY:
        why = f"split brain: this component and that of {', '.join(apart)} both accept writes"
        return Decision(Do.ASK, why, SETTLE)
    if set(writer.group) & set(own.group):
        return Decision(Do.RUN, "the cluster is running")
    return Decision(Do.STOP, f"a second component besides that of {history.writers[0]}", SETTLE)


def _beside(own: NodeFacts, now: Situation, running: Mapping[str, NodeFacts]) -> Decision:
    """Decide for a node that is outside a running cluster."""
    history = now.history
    if history is not None and history.cluster:
        right = {
            name: each
            for name, each in running.items()
            if each.position and each.position.cluster == history.cluster
        }
        if not right:
            return Decision(
                Do.ASK, "the running cluster is a different database than the recorded one"
            )
        running = right
    others = listed(running)
    beyond = _beyond(own, history, running)
    if own.server is Server.CUT_OFF:
        return Decision(Do.WAIT, f"it rejoins {others} automatically when its network is back")
    if refused := _unfit(own, running):
        return Decision(Do.WAIT, refused)
    if own.data is Data.SINGLE:
        beyond = "its database was never part of this cluster"
    if not beyond and own.data is Data.WHOLE and own.cannot_start:
        beyond = f"its server failed to start {own.failed_starts} times with this data"
    if beyond and own.free < max(each.size for each in running.values()) * ROOM:
        return Decision(Do.ASK, f"{beyond}; its disk has no space for a second copy", SETTLE)
    if beyond:
        return Decision(Do.SET_ASIDE, beyond, SETTLE)
    what = (
        "by incremental state transfer (IST)"
        if own.data is Data.WHOLE
        else "by full state transfer (SST)"
    )
    return Decision(Do.JOIN, f"{others} is running: this node joins {what}")


def _beyond(own: NodeFacts, history: History | None, running: Mapping[str, NodeFacts]) -> str:
    """Return why a node's data has transactions that the running cluster lacks, or ""."""
    place = own.position
    if place is None or not place.known:
        return ""
    theirs = [each.position for each in running.values() if each.position]
    if all(place.cluster != each.cluster for each in theirs):
        return f"its data belongs to another cluster ({place.cluster})"
    whole = own.data is Data.WHOLE  # otherwise its seqno may come from an interrupted transfer
    # The server may have died before it was synced; what it had received by then is valid too.
    epoch = max(own.epoch, own.joins)
    if whole and history is not None and epoch < history.epoch:
        end = history.end_of(epoch)
        if place.number > end:
            return (
                f"it has transactions up to {place.number}, but epoch {epoch + 1} started without "
                f"it at {end}"
            )
    newest = max(each.number for each in theirs)
    if place.number > newest:
        return f"it has transactions up to {place.number}, but the cluster is at {newest}"
    return ""


def _unfit(own: NodeFacts, running: Mapping[str, NodeFacts]) -> str:
    """Return why the server would fail to join, or ""."""
    need = int(max(each.size for each in running.values()) * ROOM)
    if own.data is Data.WHOLE:  # an incremental transfer usually suffices
        need = 0
    if own.free < LEAST_ROOM or own.free + own.size < need:
        short = max(LEAST_ROOM - own.free, need - own.free - own.size)
        return f"its disk lacks {short / 1e9:.1f} GB for the data"
    newest = max(release(each.version) for each in running.values())
    if own.version and release(own.version) < newest:
        wanted = ".".join(map(str, newest))
        return f"its server is version {own.version}, but the cluster runs {wanted}"
    return ""
