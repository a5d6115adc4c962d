"""Supervises one RabbitMQ node: starts the server when that is safe, and repairs the cluster.

The sidecar keeps its node's record in Consul for as long as it lives, and `decide` derives the next
action from all records. The `health` port returns 200 while the server is serving, 429 while it is
slow or blocks publishers, and otherwise 503, with the reason. The sidecar runs in the server's
container and needs only the standard library.
"""

from __future__ import annotations

import json
import os
import threading
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from sidecars.rabbitmq.decide import (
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
from sidecars.rabbitmq.server import COMMAND_SECONDS, EPOCH, UNFINISHED, Server, retire_data
from sidecars.runtime import settings
from sidecars.runtime.consul import AGENT, Consul, Entry, Session, Unreachable
from sidecars.runtime.daemon import Daemon, serve
from sidecars.runtime.files import write_durably
from sidecars.runtime.log import LOG

PREFIX = "rabbitmq/bob/"
NODES, HISTORY, BEGINNER = "nodes/", "history", "beginner"
SESSION_SECONDS = 10.0
ROUND_SECONDS = 2.0
CALM_SECONDS = 20.0
LEAVE_SECONDS = 30.0  # plus `STOP_SECONDS`, must stay below Nomad's kill timeout
STALE_SECONDS = 2 * COMMAND_SECONDS  # older observations are not trusted
SLOW_SECONDS = 45.0  # how long an unresponsive server stays in DNS, as all may be slow at once
ALONE_SECONDS = 15.0  # after this long without Consul, a node with data starts anyway

TOKEN = Path("/secrets/kolla/consul_token")
WANTED = Path("/local/wanted.json")


class Supervisor(Daemon):
    """Starts the server when that is safe, and repairs its cluster."""

    stall_seconds = STALE_SECONDS

    def __init__(self, health_address: str) -> None:
        super().__init__(health_address)
        self._name = os.environ["RABBITMQ_NODENAME"]
        self._server = Server(self._name)
        self._consul = Consul(AGENT, settings.token_in(TOKEN), PREFIX)
        self._session = Session(self._consul, f"rabbitmq {self._name}", SESSION_SECONDS)
        self._own = Node(Phase.STOPPED)
        self._told: tuple[str, bytes] = ("", b"")
        self._decision = Decision(Do.WAIT, "")
        self._since = time.monotonic()
        self._changed = threading.Event()
        self._calm = False
        self._served = float("-inf")

    def start(self) -> None:
        self._server.clean()
        if major := os.environ.get("BOB_RABBITMQ_MAJOR"):
            retire_data(int(major))
        self._session.start()
        self._consul.watch(self._changed)

    def shutdown(self) -> None:
        try:
            self._leave()
        finally:
            self._server.stop()
            self._session.end()

    def pause(self, stop: threading.Event, began: float) -> None:
        """Wait for the next cycle.

        A healthy cluster is polled rarely, to spare the server. A node that leaves changes the
        records in Consul, which cuts the wait short.
        """
        until = time.monotonic() + CALM_SECONDS
        while not stop.wait(ROUND_SECONDS):
            undisturbed = self._calm and self._server.runs() and not self._changed.is_set()
            if not undisturbed or time.monotonic() >= until:
                return

    def _leave(self) -> None:
        """If this host is being removed, drop its queue replicas while a quorum still exists.

        Otherwise a queue with two replicas would lose its quorum.
        """
        if self._own.phase is Phase.RUNNING and self._server.runs() and self._is_removed():
            LOG.info("this node is leaving the cluster")
            self._server.command("rabbitmq-queues", "shrink", self._name, seconds=LEAVE_SECONDS)

    def _is_removed(self) -> bool:
        """Return whether Bob is removing this host from the cluster."""
        try:
            record = self._consul.call("GET", f"kv/bob/nodes/{_wanted().node}?raw=true")
        except Unreachable:
            return False
        return isinstance(record, dict) and record.get("state") == "leaving"

    def health(self, path: str) -> tuple[int, str]:
        if self.stalled:
            return super().health(path)
        if self._own.phase is not Phase.RUNNING:
            if self._server.silent and time.monotonic() - self._served < SLOW_SECONDS:
                return 429, "the server is slow to respond"
            return 503, self._decision.why or "starting"
        if path == "/metrics":
            return 200, json.dumps(self._server.metrics())
        if UNFINISHED.exists():
            return 503, "this new cluster is not recorded in Consul yet"
        if self._own.alarms:
            return 429, f"publishers are blocked: too little {', '.join(self._own.alarms)} is left"
        return 200, self._decision.why

    def cycle(self) -> None:
        self._changed.clear()
        self._own, self._calm = self._server.observe(), False
        if self._own.phase is Phase.RUNNING:
            self._served = time.monotonic()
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
                LOG.info(f"{decision.do}: {decision.why}")
            self._decision, self._since = decision, time.monotonic()
        if time.monotonic() - self._since >= decision.after:
            try:
                self._act(decision)
            except Unreachable as error:  # the next cycle decides again
                LOG.info(str(error))

    def _look(self) -> tuple[Situation, dict[str, Entry]]:
        """Publish this node's record and read all records. Raises `Unreachable`."""
        if not self._session.id:
            raise Unreachable(self._session.error)
        told = (self._session.id, dump(self._own))
        if told != self._told:
            key = NODES + self._name
            if not self._consul.take(key, told[1], told[0]):
                self._consul.delete(key)  # held by the session of a previous run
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
                LOG.info(f"{PREFIX}{key}: {error}")
        if NODES + self._name not in entries:
            self._told = ("", b"")  # the session has expired meanwhile
        beginner = entries[BEGINNER].value.decode() if BEGINNER in entries else ""
        wanted = _wanted()
        nodes[self._name] = self._own
        return Situation(nodes, history, wanted.count, wanted.places, beginner), entries

    def _remember(self, now: Situation, entries: dict[str, Entry]) -> None:
        """Update the history and the local epoch, for recovery after a full outage."""
        if self._own.phase is not Phase.RUNNING:
            return
        if changed := written(self._name, now):
            index = entries[HISTORY].index if HISTORY in entries else 0
            self._consul.change(HISTORY, dump(changed), index)
        elif self._name in now.history.there and self._own.epoch != now.history.epoch:
            write_durably(EPOCH, str(now.history.epoch))

    def _without_consul(self, why: str) -> Decision:
        """Decide without Consul: an existing cluster may start and run, but is not changed."""
        if self._own.phase is Phase.STOPPED:
            return Decision(
                Do.START, "it has data, and Consul is not responding", after=ALONE_SECONDS
            )
        if self._own.phase is Phase.RUNNING:
            return Decision(Do.WAIT, f"running with {', '.join(self._own.there)}, without Consul")
        return Decision(Do.WAIT, f"waiting for Consul: {why}")

    def _act(self, decision: Decision) -> None:
        target = decision.target
        if decision.do in (Do.FOUND, Do.FORCE) and not self._may_begin(decision):
            return
        if decision.do is not Do.WAIT:
            LOG.info(f"{decision.do} {target}".strip())
            self._since = time.monotonic()  # wait `after` again before repeating the action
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
        """Take the bootstrap lock, and return whether the decision still holds under it."""
        if not self._consul.take(BEGINNER, self._name.encode(), self._session.id):
            return False
        now, _ = self._look()
        return now.beginner == self._name and decide(self._name, now) == decision


@dataclass(frozen=True)
class Wanted:
    """The service's desired state: the number of instances, and where they may run."""

    count: int = 0
    places: tuple[str, ...] = ()
    node: str = ""
    """This host's node name in Bob."""


def _wanted() -> Wanted:
    """Read the desired state, or return an empty one if it is not available."""

    def parse(found: dict[str, Any]) -> Wanted:
        hosts = found["hosts"]
        places = tuple(f"rabbit@{host}" for host in hosts) if all(hosts) else ()
        return Wanted(int(found["count"]), places, str(found["node"]))

    try:
        return settings.load(WANTED, parse)
    except settings.InvalidSettings:
        return Wanted()


if __name__ == "__main__":
    serve(lambda: Supervisor(settings.address_of("health")), log_prefix="bob: ")
