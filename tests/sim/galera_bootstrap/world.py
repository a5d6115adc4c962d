"""A database cluster in memory: the real decisions, and servers that do what Galera was seen to do.

What the model takes from real servers: a write reaches every member before it is acknowledged, and
their disks some time later; a change of the group takes a number of its own; who joins gets what is
beyond its own number, and nobody compares what is below it; who has more than the group it joins is
damaged by the attempt.
"""

from __future__ import annotations

import random
from dataclasses import dataclass, field, replace

from galera_bootstrap.decide import choose_writers, decide, without_consul
from galera_bootstrap.facts import Data, History, NodeFacts, Position, Server, View
from galera_bootstrap.situation import EXPIRE, TTL, Decision, Do, Situation

NAMES = ("n1", "n2", "n3")


@dataclass
class Folder:
    """What is on the disk of a node."""

    cluster: str
    log: list[str]
    epoch: int = 0
    torn: bool = False
    alone: bool = False
    joined: int = 0
    view: View | None = None


@dataclass
class Node:
    name: str
    folder: Folder | None = None
    power: bool = True
    linked: bool = True
    """Reaches the other nodes and Consul."""
    server: Server = Server.DOWN
    received: list[str] = field(default_factory=list)
    """Writes that are in memory alone."""
    group: frozenset[str] = frozenset()
    last: frozenset[str] = frozenset()
    """The members of the last group that took writes, but for those that left in order."""
    view: int = 0
    """The number of that group."""
    ready_at: int = 0
    heard: int = 0
    joins: int = 0
    entered: int = 0
    opened: int = 0
    writable: bool = False
    held: tuple[Do, int] = (Do.RUN, 0)
    aside: list[Folder] = field(default_factory=list)

    @property
    def alive(self) -> bool:
        return self.power and self.server in (Server.PRIMARY, Server.CUT_OFF)

    def end(self) -> None:
        """The server is killed: what was in memory alone is gone."""
        self.server, self.received, self.group, self.writable = Server.DOWN, [], frozenset(), False

    def last_joined(self, own: Folder) -> int:
        if self.server is Server.DOWN:
            return own.joined
        return self.joins if self.server is Server.STARTING else self.entered

    def known_group(self) -> tuple[str, ...]:
        """A server that is cut off does not know the names of the others."""
        if self.server is not Server.CUT_OFF:
            return tuple(sorted(self.group))
        return (self.name, *["unspecified"] * (len(self.group) - 1))

    def facts(self) -> NodeFacts:
        own = self.folder
        if own is None:
            return NodeFacts(self.server, Data.EMPTY, free=1 << 40)
        return NodeFacts(
            server=self.server,
            data=Data.TORN if own.torn else Data.WHOLE,
            position=Position(own.cluster, len(own.log)),
            epoch=own.epoch,
            alone=own.alone,
            view=own.view,
            group=self.known_group(),
            writable=self.writable,
            joins=self.last_joined(own),
            patience=900.0,
            free=1 << 40,
            size=1,
        )


class World:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.nodes = {name: Node(name) for name in NAMES}
        self.now = 0
        self.facts: dict[str, tuple[int, NodeFacts]] = {}
        self.history: History | None = None
        self.lost: frozenset[str] = frozenset()
        self.acknowledged: list[str] = []
        self.told: dict[str, str] = {}
        self.calm = False
        self.views = 0
        self.story: list[str] = []

    def say(self, text: str) -> None:
        self.story.append(f"{self.now:4} {text}")

    # The servers

    def connect(self) -> None:
        """Who reaches whom decides which groups there are, and which may take writes."""
        linked = [n for n in self.nodes.values() if n.alive and n.linked]
        apart = [[n] for n in self.nodes.values() if n.alive and not n.linked]
        for group in [linked, *apart]:
            if group:
                self.form(group)

    def form(self, group: list[Node]) -> None:
        names = frozenset(n.name for n in group)
        core = [n for n in group if n.server is Server.PRIMARY] or group
        newest = max(core, key=lambda n: n.view).last
        if len(newest & {n.name for n in core}) * 2 <= len(newest):
            for n in group:
                if n.server is Server.PRIMARY:
                    self.say(f"{n.name} is cut off")
                self.flush(n)
                n.server, n.group = Server.CUT_OFF, names
            return
        if all(n.server is Server.PRIMARY and n.group == names for n in group):
            return
        members = [n for n in core if n.last == newest]
        self.view(members, [n for n in group if n not in members])

    def view(self, core: list[Node], joining: list[Node]) -> None:
        """A group that takes writes; others join it with what they lack."""
        for n in core:
            self.flush(n)
        donor = max(core, key=lambda n: len(self.log(n)))
        members = []
        for n in [*core, *joining]:
            own = n.folder
            if own is None or own.torn or own.cluster != donor.folder.cluster:
                copy = donor.folder
                n.folder = Folder(copy.cluster, list(copy.log))
            elif len(own.log) > len(donor.folder.log):
                self.say(f"{n.name} has more than the group: damaged")
                own.torn = True
                n.end()
                continue
            else:  # nobody compares what both have
                own.log += donor.folder.log[len(own.log) :]
            members.append(n)
        self.views += 1
        names = frozenset(n.name for n in members)
        for n in members:
            n.server, n.group, n.last, n.received = Server.PRIMARY, names, names, []
            n.view = self.views
            n.folder.log.append(f"view {self.views}")
            n.folder.alone = len(members) == 1
            n.folder.view = View(str(self.views), n.name, tuple(sorted(names)))
        self.say(f"group {', '.join(sorted(names))} takes writes")

    @staticmethod
    def log(n: Node) -> list[str]:
        return n.folder.log + n.received if n.folder else []

    @staticmethod
    def flush(n: Node) -> None:
        if n.folder:
            n.folder.log += n.received
        n.received = []

    def write(self) -> None:
        """A client writes; the node in charge may die before it can say so."""
        if not (self.history and self.history.writers):
            return
        # An old connection goes on with a node that was in charge.
        for name in (
            self.history.writers if self.random.random() < 0.1 else self.history.writers[:1]
        ):
            n = self.nodes[name]
            if not (n.alive and n.server is Server.PRIMARY and n.writable):
                continue
            if any(not self.nodes[m].alive for m in n.group):
                return  # it waits until the group has changed
            text = f"row {self.now}.{self.random.random():.6f}"
            for m in n.group - {name}:
                self.nodes[m].received.append(text)
            if not self.calm and self.random.random() < 0.01:
                self.say(f"{name} is killed while it writes")
                n.end()
                return
            self.flush(n)
            n.folder.log.append(text)
            self.acknowledged.append(text)

    def apply(self) -> None:
        """The others write to their disks, some of them late."""
        for n in self.nodes.values():
            if n.alive and n.received and self.random.random() < 0.5:
                take = self.random.randint(1, len(n.received))
                n.folder.log += n.received[:take]
                n.received = n.received[take:]

    # The program beside each server

    def step(self) -> None:
        self.now += 1
        self.connect()
        for _ in range(3):
            self.write()
        self.apply()
        order = list(self.nodes.values())
        self.random.shuffle(order)
        for n in order:
            if n.power and n.linked:
                n.heard = self.now
                n.opened = self.history.opened if self.history else 0
                self.program(n)
            elif n.power and without_consul(n.facts(), self.now - n.heard, n.opened).do is Do.STOP:
                n.end()
        self.facts = {k: v for k, v in self.facts.items() if self.now < v[0]}

    def publish(self, n: Node) -> None:
        lives = self.random.randint(int(TTL), int(EXPIRE))
        self.facts[n.name] = (self.now + lives, n.facts())

    def situation(self) -> Situation:
        facts = {name: each for name, (_, each) in self.facts.items()}
        return Situation(NAMES, facts, self.history, self.lost)

    def program(self, n: Node) -> None:
        self.publish(n)
        seen = self.situation()
        decision = decide(n.name, seen)
        if n.server is Server.STARTING and decision.do is Do.RUN and self.now >= n.ready_at:
            self.started(n)
            self.publish(n)
            seen = self.situation()
            decision = decide(n.name, seen)
        do, since = n.held
        if do is not decision.do:
            since = self.now
        n.held = (decision.do, since)
        if self.now - since < decision.after:
            return
        before, acted = n.writable, decision.do not in (Do.RUN, Do.WAIT)
        self.act(n, decision)
        self.charge(n, self.situation() if acted else seen)
        if acted or n.writable is not before:
            self.publish(n)

    def charge(self, n: Node, seen: Situation) -> None:
        """Who is in charge of writes."""
        history = seen.history
        if n.server is not Server.PRIMARY or history is None:
            return
        writers = choose_writers(n.name, seen)
        if not writers:
            return
        if writers[0] != n.name:
            n.writable = False
        elif not n.received:
            if (history.writers, history.opened) != (writers, history.epoch):
                self.say(f"writers {writers} in epoch {history.epoch}")
                self.history = replace(history, writers=writers, opened=history.epoch)
            n.writable = True

    def act(self, n: Node, decision: Decision) -> None:
        do, own = decision.do, n.folder
        if do not in (Do.RUN, Do.WAIT):
            self.say(f"{n.name}: {do}: {decision.why}")
        if do is Do.ASK:
            self.told[n.name] = decision.why
        else:
            self.told.pop(n.name, None)
        if do in (Do.FOUND, Do.SEED, Do.SEED_ALIVE):
            old = self.history or History(own.epoch if own else 0, "", (), "")
            begun = old.begin(n.name, len(own.log) if own else 0)
            self.history = replace(
                begun,
                cluster=own.cluster if own else "",
                opened=old.opened or (1 if do is Do.SEED and not own.epoch else 0),
            )
            if not self.calm and self.random.random() < 0.1:
                self.say(f"{n.name} is killed before it starts")
                n.end()
                return
            if own is None:
                n.folder = own = Folder(f"id{self.now}", [])
            own.epoch, own.torn, n.entered = self.history.epoch, False, self.history.epoch
            n.last, n.server = frozenset({n.name}), Server.PRIMARY
            self.view([n], [])
        elif do is Do.ADOPT:
            old = self.history or History(max(own.epoch - 1, 0), "", (-1,), n.name)
            epoch = old.epoch if self.history else own.epoch or 1
            self.history = replace(old, epoch=epoch, cluster=own.cluster, seed=n.name)
            own.epoch = epoch
        elif do is Do.CATCH_UP:
            own.epoch = self.history.epoch
        elif do is Do.STOP:
            n.end()
        elif do in (Do.JOIN, Do.SET_ASIDE):
            if do is Do.SET_ASIDE:
                n.aside.append(own)
                n.folder = None
            n.server = Server.STARTING
            whole = n.folder is not None and not n.folder.torn
            n.entered = self.history.epoch if self.history else 0
            n.joins = n.entered if whole else 0
            n.ready_at = self.now + self.random.randint(2, 8)
            if n.folder is None or n.folder.torn:
                n.folder = Folder("?", ["partly"] * self.random.randint(0, 50), torn=True)
            elif n.joins:
                n.folder.joined = n.joins

    def started(self, n: Node) -> None:
        """It joins the group, if there is still one."""
        n.server = Server.DOWN
        group = [m for m in self.nodes.values() if m.alive and m.linked]
        if n.linked and any(m.server is Server.PRIMARY for m in group):
            self.view([m for m in group if m.server is Server.PRIMARY], [n])

    # What happens to them

    def power_off(self, name: str) -> None:
        self.say(f"{name} loses its power")
        self.nodes[name].power = False
        self.nodes[name].end()

    def power_on(self, name: str) -> None:
        self.say(f"{name} is on again")
        self.nodes[name].power = True

    def run(self, seconds: int) -> None:
        for _ in range(seconds):
            self.step()

    # What has to hold

    def serves(self) -> bool:
        """Clients can write."""
        return bool(
            self.history
            and self.history.writers
            and self.nodes[self.history.writers[0]].alive
            and self.nodes[self.history.writers[0]].writable
            and self.nodes[self.history.writers[0]].server is Server.PRIMARY
        )

    def whole(self) -> bool:
        """Clients can write, and every node has what they wrote."""
        return self.serves() and all(
            n.alive and n.server is Server.PRIMARY and n.group == frozenset(NAMES)
            for n in self.nodes.values()
        )

    def broken_promise(self) -> str:
        """Two groups that take writes, a lost row, or members that differ; "" if there is none."""
        running = [n for n in self.nodes.values() if n.alive and n.server is Server.PRIMARY]
        groups = {n.group for n in running if n.writable}
        if len(groups) > 1:
            return f"two groups take writes: {groups}"
        for n in running:
            if self.history and n.folder.epoch != self.history.epoch:
                continue
            have = self.log(n)
            if missing := set(self.acknowledged) - set(have):
                return f"{n.name} lacks {len(missing)} acknowledged rows, like {min(missing)}"
            for m in running:
                if m.group == n.group and self.log(m) != have:
                    return f"{n.name} and {m.name} run together and differ"
        return ""
