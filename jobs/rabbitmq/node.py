"""Runs RabbitMQ on one node of its cluster: starts the server when that is safe, and looks after
it.

What it knows of itself is in Consul for as long as it lives; `decide` makes of all records what is
to be done. It answers at the port `health`: 200 when the server serves, 429 when senders have to
wait, else 503, with the reason. It runs in the container of the server, with nothing but Python.
"""

from __future__ import annotations

import json
import os
import signal
import threading
import time
from dataclasses import dataclass
from pathlib import Path

from jobs.rabbitmq.decide import (
    Decision,
    Do,
    History,
    Node,
    Phase,
    Situation,
    all_well,
    decide,
    dump,
    load_history,
    load_node,
    written,
)
from jobs.rabbitmq.server import COMMAND_SECONDS, EPOCH, UNFINISHED, Server, read, say
from localconsul import Consul, Entry, Session, Unreachable, answer_checks, write_durably

PREFIX = "rabbitmq/bob/"
NODES, HISTORY, BEGINNER = "nodes/", "history", "beginner"
SESSION_SECONDS = 10.0
ROUND_SECONDS = 2.0
CALM_SECONDS = 20.0
LEAVE_SECONDS = 30.0  # with `STOP_SECONDS` less than Nomad waits
STALE_SECONDS = 2 * COMMAND_SECONDS  # what was seen longer ago says nothing
ALONE_SECONDS = 15.0  # without Consul a node with data starts all the same

TOKEN = Path("/secrets/kolla/consul_token")
WANTED = Path("/local/wanted.json")


class Program:
    """Looks, decides and acts, again and again."""

    def __init__(self) -> None:
        self._name = os.environ["RABBITMQ_NODENAME"]
        self._server = Server(self._name)
        self._consul = Consul("http://127.0.0.1:8500", lambda: read(TOKEN).strip(), PREFIX)
        self._session = Session(self._consul, f"rabbitmq {self._name}", SESSION_SECONDS)
        self._own = Node(Phase.STOPPED)
        self._told: tuple[str, bytes] = ("", b"")
        self._decision = Decision(Do.WAIT, "")
        self._since = self._seen = time.monotonic()
        self._over, self._changed = threading.Event(), threading.Event()
        self._calm = False

    def run(self) -> None:
        """Until it is told to end, or the server ends by itself."""
        signal.signal(signal.SIGTERM, lambda *_: self._over.set())
        signal.signal(signal.SIGINT, lambda *_: self._over.set())
        host, port = os.environ["NOMAD_IP_health"], os.environ["NOMAD_PORT_health"]  # noqa: SIM112 - Nomad's names
        answer_checks(f"{host}:{port}", lambda _: self.health())
        self._server.clean()
        self._session.start()
        self._consul.watch(self._changed)
        try:
            while not self._over.is_set():
                self._changed.clear()
                self._round()
                self._rest()
            self._leave()
        finally:
            self._server.stop()
            self._session.end()

    def _rest(self) -> None:
        """Until the next round. A healthy cluster is asked rarely, since each question starts a
        process and connects it to the server; a node that leaves changes the records."""
        until = time.monotonic() + CALM_SECONDS
        while not self._over.wait(ROUND_SECONDS):
            undisturbed = self._calm and self._server.runs() and not self._changed.is_set()
            if not undisturbed or time.monotonic() >= until:
                return

    def _leave(self) -> None:
        """Give up the copies of queues while there is a majority that agrees, if it is for good.

        Of two copies the one that is left could do nothing without the other.
        """
        if self._own.phase is Phase.RUNNING and self._is_removed():
            say("this node leaves the cluster")
            self._server.command("rabbitmq-queues", "shrink", self._name, seconds=LEAVE_SECONDS)

    def _is_removed(self) -> bool:
        """Whether Bob is removing this host from the cluster."""
        try:
            record = self._consul.call("GET", f"kv/bob/nodes/{_wanted().node}?raw=true")
        except Unreachable:
            return False
        return isinstance(record, dict) and record.get("state") == "leaving"

    def health(self) -> tuple[int, str]:
        """The code of the answer, and the reason."""
        if time.monotonic() - self._seen > STALE_SECONDS:
            return 503, "the program beside the server does not get on"
        if self._own.phase is not Phase.RUNNING:
            return 503, self._decision.why or "it starts"
        if UNFINISHED.exists():
            return 503, "Consul does not know of this new cluster yet"
        if self._own.alarms:
            return 429, f"senders have to wait: too little {', '.join(self._own.alarms)} is left"
        return 200, self._decision.why

    def _round(self) -> None:
        self._own = self._server.observe()
        self._seen, self._calm = time.monotonic(), False
        try:
            now, entries = self._look()
            self._remember(now, entries)
            decision = decide(self._name, now)
            self._calm = decision.do is Do.WAIT and all_well(now)
            begins = decision.do in (Do.FOUND, Do.FORCE) or self._own.phase is Phase.STARTING
            if now.beginner == self._name and not begins:
                self._consul.delete(BEGINNER)
        except Unreachable as error:
            decision = self._without_consul(str(error))
        if decision != self._decision:
            if decision.why != self._decision.why:
                say(f"{decision.do}: {decision.why}")
            self._decision, self._since = decision, time.monotonic()
        if time.monotonic() - self._since >= decision.after:
            try:
                self._act(decision)
            except Unreachable as error:  # it is decided anew
                say(str(error))

    def _look(self) -> tuple[Situation, dict[str, Entry]]:
        """What all say. Raises `Unreachable`."""
        if not self._session.id:
            raise Unreachable("there is no session yet")
        told = (self._session.id, dump(self._own))
        if told != self._told:
            key = NODES + self._name
            if not self._consul.take(key, told[1], told[0]):
                self._consul.delete(
                    key
                )  # of a program before this one, whose session has not ended
                return self._look()
            self._told = told
        entries = self._consul.read()
        nodes, history = {}, History()
        for key, entry in entries.items():
            try:
                if key.startswith(NODES):
                    nodes[key.removeprefix(NODES)] = load_node(entry.value)
                elif key == HISTORY:
                    history = load_history(entry.value)
            except ValueError as error:
                say(f"{PREFIX}{key}: {error}")
        if NODES + self._name not in entries:
            self._told = ("", b"")  # the session has ended meanwhile
        beginner = entries[BEGINNER].value.decode() if BEGINNER in entries else ""
        wanted = _wanted()
        nodes[self._name] = self._own
        return Situation(nodes, history, wanted.count, wanted.places, beginner), entries

    def _remember(self, now: Situation, entries: dict[str, Entry]) -> None:
        """Keep up what others need to know when everybody was off."""
        if self._own.phase is not Phase.RUNNING:
            return
        if changed := written(self._name, now):
            index = entries[HISTORY].index if HISTORY in entries else 0
            self._consul.change(HISTORY, dump(changed), index)
        elif self._name in now.history.there and self._own.epoch != now.history.epoch:
            write_durably(EPOCH, str(now.history.epoch))

    def _without_consul(self, why: str) -> Decision:
        """Nothing is decided for others; but a cluster that is there needs no Consul."""
        if self._own.phase is Phase.STOPPED:
            return Decision(
                Do.START, "it has data, and Consul does not answer", after=ALONE_SECONDS
            )
        if self._own.phase is Phase.RUNNING:
            return Decision(Do.WAIT, f"runs with {', '.join(self._own.there)}, without Consul")
        return Decision(Do.WAIT, f"waits for Consul: {why}")

    def _act(self, decision: Decision) -> None:
        target = decision.target
        if decision.do in (Do.FOUND, Do.FORCE) and not self._may_begin(decision):
            return
        if decision.do is not Do.WAIT:
            say(f"{decision.do} {target}".strip())
            self._since = time.monotonic()  # once more only when it was right for as long again
        if decision.do is Do.START:
            self._server.start(joins=target)
        elif decision.do is Do.BACK:
            self._server.stop()
            self._server.clean()
        elif decision.do is Do.FOUND:
            self._server.start()
        elif decision.do is Do.FORCE:
            self._server.force()
        elif decision.do is Do.ASIDE:
            self._server.stop()
            self._server.aside()
        elif decision.do is Do.FORGET:
            self._server.command("rabbitmqctl", "forget_cluster_node", target)
        elif decision.do is Do.GROW:
            self._server.command("rabbitmq-queues", "grow", target, "all")
        elif decision.do is Do.ELECT:
            self._server.elect()
        elif decision.do is Do.VHOSTS:
            self._server.start_vhosts()
        elif decision.do is Do.IMPORT:
            self._server.import_definitions()
        elif decision.do is Do.FLAGS:
            self._server.command("rabbitmqctl", "enable_feature_flag", "all")

    def _may_begin(self, decision: Decision) -> bool:
        """Whether it still is right when nobody else can begin."""
        if not self._consul.take(BEGINNER, self._name.encode(), self._session.id):
            return False
        now, _ = self._look()
        return now.beginner == self._name and decide(self._name, now) == decision


@dataclass(frozen=True)
class Wanted:
    """What Bob wants of the service: how many instances, and where they may be."""

    count: int = 0
    places: tuple[str, ...] = ()
    node: str = ""
    """What Bob calls this host."""


def _wanted() -> Wanted:
    """Nothing of it while it is not known."""
    try:
        found = json.loads(read(WANTED))
        hosts = found["hosts"]
        places = tuple(f"rabbit@{host}" for host in hosts) if all(hosts) else ()
        return Wanted(int(found["count"]), places, str(found["node"]))
    except (ValueError, KeyError, TypeError):
        return Wanted()


if __name__ == "__main__":
    Program().run()
