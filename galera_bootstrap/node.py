"""The supervisor of each database server: it observes, coordinates through Consul, and acts.

Any action that other nodes depend on is recorded in Consul first, so a supervisor that dies midway
leaves a record from which the next one can resume.
"""

from __future__ import annotations

import json
import shutil
import socket
import sys
import threading
import time
from dataclasses import replace
from pathlib import Path

from galera_bootstrap import facts
from galera_bootstrap.decide import (
    SST_PROGRAMS,
    all_well,
    choose_writers,
    decide,
    only_advanced,
    sst_method,
    without_consul,
    writer_is_unheard,
)
from galera_bootstrap.facts import Data, History, NodeFacts, Server
from galera_bootstrap.files import Failed, Files
from galera_bootstrap.server import Database, Place
from galera_bootstrap.settings import Settings
from galera_bootstrap.situation import (
    ACCEPTED,
    HISTORY,
    NODES,
    REGISTER,
    SETTLE,
    TTL,
    Decision,
    Do,
    Situation,
    situation,
)
from sidecars.runtime.consul import Consul, Entry, Session, Unreachable
from sidecars.runtime.daemon import Daemon, serve
from sidecars.runtime.log import StateLog
from sidecars.runtime.settings import token_in

ROUND_SECONDS = 1.0
CALM_SECONDS = 3.0
GLANCE_SECONDS = 0.2
LAZY_SECONDS = 60.0
STALE_SECONDS = 10.0  # a stalled supervisor must not report its server as healthy
HOLD_SECONDS = 1.5  # below the check timeout of HAProxy
LOCK = "joining"
LONGEST_PAUSE = 60.0  # maximum seconds between failed starts
STARTS = (Do.FOUND, Do.SEED, Do.JOIN)
UNDECIDED = Decision(Do.WAIT, "just started")


class Supervisor(Daemon):
    """The supervisor of one Galera node."""

    stall_seconds = STALE_SECONDS

    def __init__(self, settings: Settings) -> None:
        super().__init__(f"{settings.members[settings.name]}:{settings.health_port}")
        self._own = settings
        self._files = Files(settings.folder, settings.aside)
        self._files.refuse_downgrade()
        self._database = Database(
            Place(
                name=settings.name,
                address=settings.members[settings.name],
                port=settings.port,
                members=settings.members,
                cluster=settings.cluster,
                socket=Path("/run/mysqld/mysqld.sock"),
                cache=settings.cache,
                certificate=settings.certificate,
                ca=settings.ca,
            ),
            self._files,
        )
        prefix = f"galera/{settings.cluster}/"
        self._consul = Consul(settings.consul, token_in(settings.token), prefix)
        self._session = Session(self._consul, f"galera {settings.cluster} {settings.name}", TTL)
        self._held = (UNDECIDED, 0.0)
        self._log = StateLog()
        self._told: tuple[str, NodeFacts, float] | None = None  # session, record, when
        self._calm, self._changed, self._view_changed = False, threading.Event(), 0
        self._joins = False
        self._joined, self._entered = 0, 0
        self._copied_from = ""
        self._opened = 0
        self._starts, self._not_before = 0, 0.0
        self._wrote: tuple[str, float] = ("", 0.0)
        self.decision = UNDECIDED
        self.own = NodeFacts(Server.DOWN, Data.EMPTY)
        self._writer = threading.Event()
        self._was_writer = float("-inf")
        self._heard_writer = time.monotonic()

    def start(self) -> None:
        self._session.start()
        self._consul.watch(self._changed)

    def cycle(self) -> None:
        self._changed.clear()
        self._view_changed = self._files.view_changed()
        try:
            self.round()
        except Unreachable as error:
            self._act_alone(str(error))
        except (Failed, OSError) as error:
            self._log(f"failed: {error}")

    def shutdown(self) -> None:
        self._database.stop()
        self._session.end()

    def pause(self, stop: threading.Event, began: float) -> None:
        """Wait for the next round, or for a view change, which may mean the writer has left.

        While the cluster is healthy, the next round waits for a change in Consul or `CALM_SECONDS`.
        """
        while not stop.wait(GLANCE_SECONDS):
            due = CALM_SECONDS if self._calm and not self._changed.is_set() else ROUND_SECONDS
            if time.monotonic() >= began + due:
                return
            same = self._database.runs() and self._files.view_changed() == self._view_changed
            if self.own.server is Server.PRIMARY and not same:
                return

    def round(self) -> None:
        """Observe the server, publish its facts, decide and act."""
        was_calm, self._calm = self._calm, False
        self.own = self._observe()
        self._tell(lazily=was_calm)
        now, entries = self._look()
        if not all_well(now):  # a joining node compares its position with ours
            self._tell()
        self._opened = now.history.opened if now.history else 0
        if not writer_is_unheard(self._own.name, now):
            self._heard_writer = time.monotonic()
        self.decision = decide(self._own.name, now)
        held, since = self._held
        if (held.do, held.after) != (self.decision.do, self.decision.after):
            since = time.monotonic()
        self._held = (self.decision, since)
        self._log(f"{self.decision.do}: {self.decision.why}")
        if self._joins and self.own.server is not Server.STARTING:
            self._consul.release(LOCK, self._session.id)
            self._joins = False
        if self.own.server is Server.PRIMARY:
            self._starts = 0
            self._database.upgrade(self.own.version, self._copied_from)
        if time.monotonic() - since >= self.decision.after and self._may_start():
            self._act(self.decision, now, entries.get(HISTORY))
        if self.own.server is Server.PRIMARY and now.history is not None:
            self._charge(now, now.history, entries[HISTORY])
        self._calm = all_well(now) and self.decision.do is Do.RUN

    def _observe(self) -> NodeFacts:
        found = replace(self._database.observe(), patience=self._own.patience)
        if found.server is Server.DOWN:
            return found
        starts = found.server is Server.STARTING
        return replace(found, joins=self._joined if starts else self._entered)

    def _may_start(self) -> bool:
        return self.decision.do not in STARTS or time.monotonic() >= self._not_before

    def _count_start(self) -> None:
        """Back off exponentially between starts, since each also loads the running servers."""
        self._not_before = time.monotonic() + min(2**self._starts, LONGEST_PAUSE)
        self._starts += 1

    def _act_alone(self, reason: str) -> None:
        """Handle a Consul outage: start nothing, and stop the server only if it must be fenced."""
        self._log(f"Consul is not responding: {reason}")
        self._heard_writer = time.monotonic()  # it could not have registered either
        self.own = self._observe()
        silence = time.monotonic() - self._session.heard
        if silence >= SETTLE:  # restart the delay, so nodes that return with Consul can report
            self._held = (UNDECIDED, 0.0)
        if without_consul(self.own, silence, self._opened).do is Do.STOP:
            self._database.kill()

    # Consul

    def _tell(self, *, lazily: bool = False) -> None:
        """Publish this node's facts if they have changed. Raises `Unreachable`.

        With `lazily`, changes caused only by new transactions wait up to `LAZY_SECONDS`.
        """
        session, own = self._session.id, self.own
        if not session:
            raise Unreachable(self._session.error)
        if self._told and self._told[0] == session:
            _, known, at = self._told
            recent = lazily and time.monotonic() - at < LAZY_SECONDS
            if own == known or (recent and only_advanced(known, own)):
                return
        key, value, self._told = f"{NODES}{self._own.name}", facts.dump(own), None
        if not self._consul.take(key, value, session):
            self._consul.delete(key)  # held by the session of a previous process
            if not self._consul.take(key, value, session):
                raise Unreachable("another session holds the record of this node")
        self._told = session, own, time.monotonic()

    def _look(self) -> tuple[Situation, dict[str, Entry]]:
        """Read all the cluster's records from Consul. Raises `Unreachable`."""
        entries = self._consul.read()
        if NODES + self._own.name not in entries:  # our session has expired
            self._told = None
            self._tell()
        records = {key: entry.value for key, entry in entries.items()}
        now, unreadable = situation(tuple(self._own.members), records)
        if HISTORY in unreadable:
            raise Failed(unreadable[HISTORY])
        for key, why in unreadable.items():
            self._log(f"{key}: {why}")
        return replace(now, nodes={**now.nodes, self._own.name: self.own}), entries

    def _write(self, history: History, before: Entry | None) -> bool:
        index = before.index if before else 0
        return self._consul.change(HISTORY, facts.dump(history), index)

    # Acting

    def _act(self, decision: Decision, now: Situation, known: Entry | None) -> None:
        match decision.do:
            case Do.FOUND | Do.SEED | Do.SEED_ALIVE:
                self._begin(decision.do, now, known)
            case Do.JOIN:
                self._join(now)
            case Do.SET_ASIDE if self._others(now):
                kept = self._files.set_aside()
                self._log(f"the data of this node was set aside to {kept}: {decision.why}")
            case Do.STOP:
                self._database.kill()
            case Do.ADOPT:
                self._adopt(now, known)
            case Do.CATCH_UP:
                if now.history:
                    self._files.keep_epoch(now.history.epoch)

    def _begin(self, do: Do, now: Situation, known: Entry | None) -> None:
        """Record a new epoch and bootstrap it, unless another node wins the race."""
        own, place = self.own, self.own.position
        old = now.history or History(own.epoch, "", (), "")
        number = place.number if place else -1
        history = old
        if not (old.seed == self._own.name and own.epoch < old.epoch and old.start == number):
            history = replace(
                old.begin(self._own.name, number),
                cluster=place.cluster if place and place.known else "",
                # A standalone database already has client writes, so it counts as opened.
                opened=old.opened or (1 if do is Do.SEED and not own.epoch else 0),
            )
            if not self._write(history, known):
                return
        self._count_start()
        self._joined, self._entered = 0, history.epoch
        self._tell_starting()
        if do is Do.FOUND:
            self._files.found()
        self._files.keep_epoch(history.epoch)
        if do is Do.SEED_ALIVE:
            self._database.begin_alive()
        else:
            self._database.begin()

    def _tell_starting(self) -> None:
        """Publish the `starting` state, so that others stop relying on our reported data."""
        self.own = replace(self.own, server=Server.STARTING, joins=self._joined)
        self._tell()

    def _others(self, now: Situation) -> list[str]:
        """Return the primary nodes that accept a connection; a record may outlive its server."""
        running = now.those(Server.PRIMARY)
        port = self._own.port
        return [name for name in running if _answers(self._own.members.get(name, ""), port)]

    def _join(self, now: Situation) -> None:
        """Join the cluster if a member responds. A lock admits one joiner at a time."""
        if not (others := self._others(now)):
            return
        installed = set(filter(shutil.which, SST_PROGRAMS))
        method = sst_method(installed, max(now.nodes[name].size for name in others), self._starts)
        if method is None:
            self._database.note = "its image lacks mariadb-backup: rebuild it, and deploy again"
            return
        if not self._consul.take(LOCK, self._own.name.encode(), self._session.id):
            return
        self._joins = True
        self._count_start()
        whole = self.own.data is Data.WHOLE
        self._entered = now.history.epoch if now.history else 0
        self._joined = self._entered if whole else 0
        if self._joined:
            self._files.keep_joined(self._joined)
        else:
            self._copied_from = min((now.nodes[name].version for name in others), key=facts.release)
        self._tell_starting()
        self._database.join(others, method)

    def _adopt(self, now: Situation, known: Entry | None) -> None:
        """Record the running cluster's id, recreating the history if it was lost."""
        if self.own.position is None:
            return
        epoch = now.history.epoch if now.history else max(self.own.epoch, 1)
        old = now.history or History(epoch, "", (-1,), self._own.name)
        if self._write(replace(old, cluster=self.own.position.cluster), known):
            self._files.keep_epoch(epoch)

    def _charge(self, now: Situation, history: History, known: Entry) -> None:
        """Become the writer if chosen, and otherwise stay read-only."""
        writers = choose_writers(self._own.name, now)
        unheard = writer_is_unheard(self._own.name, now)
        waits = unheard and time.monotonic() - self._heard_writer < REGISTER
        if waits or writers[:1] != (self._own.name,):
            if self.own.writable:
                self._database.write(False)
            self._writer.clear()
            return
        if (history.writers, history.opened) != (writers, history.epoch):
            if not self._database.drained():
                return
            history = replace(history, writers=writers, opened=history.epoch)
            if not self._write(history, known):
                return
            if now.accepted:
                self._consul.delete(ACCEPTED)
        if not self.own.writable:
            self._database.write(True)
        self._bring_databases()
        self._writer.set()
        self._was_writer = time.monotonic()

    def _bring_databases(self) -> None:
        """Create other services' databases and users whenever their SQL file changes."""
        path = self._own.databases
        wrote, tried = self._wrote
        text = path.read_text(encoding="utf-8") if path.exists() else ""
        if text != wrote and time.monotonic() - tried > 5:
            done = self._database.run(path)
            self._wrote = (text if done else wrote, time.monotonic())

    # Health checks

    def health(self, path: str) -> tuple[int, str]:
        """Return a check's status and text. `/`: the node serves; `/writer`: it is the writer.

        Every HAProxy polls `/writer` on every node twice a second. A node that has not recently
        been the writer delays its response, so that it can respond the moment it is promoted.
        """
        if path == "/writer" and time.monotonic() - self._was_writer > STALE_SECONDS:
            self._writer.wait(HOLD_SECONDS)
        if self.stalled:
            return super().health(path)
        if path == "/metrics":
            return 200, json.dumps(self._database.metrics if self._database.runs() else {})
        well = self.own.server is Server.PRIMARY and (path != "/writer" or self._writer.is_set())
        note = f" ({self.own.note})" if self.own.note else ""
        return (200 if well else 503), f"{self.decision.do}: {self.decision.why}{note}"


def _answers(address: str, port: int) -> bool:
    if not address:
        return False  # an empty address would connect to this host
    try:
        with socket.create_connection((address, port), 1.0):
            return True
    except OSError:
        return False


if __name__ == "__main__":
    try:
        serve(lambda: Supervisor(Settings.read(Path(sys.argv[1]))))
    except Failed as error:
        sys.exit(str(error))
