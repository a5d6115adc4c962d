"""Pushes the healthy instances from Consul to a running HAProxy, without a reload.

Each backend has server slots: s1, s2, … for plain instances and t1, t2, … for TLS ones. An unused
slot is in maintenance. This program updates the slots through the current worker's admin socket.
The configuration that HAProxy reads on a reload lists the same instances, except for non-HTTP
services, where it lists none.

    hapsync.py DIRECTORY

DIRECTORY holds the admin sockets. The Consul token is read from $CONSUL_TOKEN.
"""

from __future__ import annotations

import os
import re
import socket
import sys
import threading
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from sidecars.runtime.consul import AGENT, Consul, Unreachable
from sidecars.runtime.daemon import Daemon, serve
from sidecars.runtime.log import LOG

WAIT_SECONDS = 30  # timeout of a blocking Consul query
LOOK_SECONDS = 0.2  # poll interval for a new worker, whose slots may be outdated
BUSY_SECONDS, CALM_SECONDS = 10.0, 2.0  # after this long without a change, poll only this often
RETRY_SECONDS = 1.0
MAINTENANCE = 0x01  # srv_admin_state flag: no traffic and no health checks
SLOT = re.compile(r"[st][0-9]+")
PLAIN, TLS = "s", "t"  # slot name prefixes
ADDRESS = re.compile(r"[0-9.]+")  # prevents command injection through a registered address


class Slot(NamedTuple):
    """The state of a backend's server slot in the HAProxy worker."""

    address: str
    port: int
    ready: bool


class Instance(NamedTuple):
    """A healthy instance, and the kind of slot that it needs."""

    address: str
    port: int
    kind: str = PLAIN


class Change(NamedTuple):
    """An instance to assign to a slot, or None to disable the slot."""

    slot: str
    instance: tuple[str, int] | None


def plan(wanted: Iterable[tuple[str, int]], slots: Mapping[str, Slot]) -> list[Change]:
    """Return the changes that leave exactly the `wanted` instances in the slots. Pure.

    An empty `wanted` changes nothing, because HAProxy's own checks are more reliable than an empty
    response. A returning instance gets its old slot, and instances that do not fit are left out.
    Additions precede removals, so that requests in between still find a server.
    """
    instances = sorted({*wanted})
    if not instances:
        return []
    taken = {(s.address, s.port): name for name, s in slots.items() if s.ready}
    gone = sorted(name for target, name in taken.items() if target not in instances)
    doubled = [n for n, s in slots.items() if s.ready and taken[s.address, s.port] != n]
    changes = [Change(name, None) for name in (*gone, *doubled)]
    # Prefer never-used slots, to keep the old ones for returning instances.
    free = sorted((n for n, s in slots.items() if not s.ready), key=lambda n: slots[n].port > 1)
    left = [*free, *gone, *doubled]
    before = {(slots[name].address, slots[name].port): name for name in reversed(left)}
    new = [instance for instance in instances if instance not in taken]
    # Place returning instances first, so that new ones do not take their slots.
    for instance in sorted(new, key=lambda each: each not in before):
        name = before.get(instance)
        if name not in left:
            name = left[0] if left else None
        if name is not None:
            left.remove(name)
            changes.append(Change(name, instance))
    return sorted(changes, key=lambda change: change.slot not in free)


def plan_backend(wanted: Iterable[Instance], slots: Mapping[str, Slot]) -> list[Change]:
    """Run `plan` for plain and TLS slots. One kind is emptied only once the other serves."""
    instances = [each for each in wanted if any(name[0] == each.kind for name in slots)]
    first: list[Change] = []
    last: list[Change] = []
    for kind in (PLAIN, TLS):
        own = {name: slot for name, slot in slots.items() if name[0] == kind}
        targets = [(each.address, each.port) for each in instances if each.kind == kind]
        first += plan(targets, own)
        if instances and not targets:
            last += [Change(name, None) for name, slot in own.items() if slot.ready]
    return first + last


def commands(backend: str, change: Change) -> list[str]:
    """Return the admin socket commands that apply a change."""
    server = f"{backend}/{change.slot}"
    if change.instance is None:
        return [f"set server {server} state maint"]
    address, port = change.instance
    return [
        f"set server {server} addr {address} port {port}",
        f"set server {server} state ready",
        f"enable health {server}",
    ]


def parse(answer: str) -> dict[str, dict[str, Slot]]:
    """Parse the output of `show servers state` into each backend's slots."""
    lines = answer.splitlines()
    names = next((line.split()[1:] for line in lines if line.startswith("# ")), [])
    found: dict[str, dict[str, Slot]] = {}
    for line in lines:
        fields = dict(zip(names, line.split(), strict=False))
        if len(fields) == len(names) and SLOT.fullmatch(fields.get("srv_name", "")):
            ready = not int(fields["srv_admin_state"]) & MAINTENANCE
            slot = Slot(fields["srv_addr"], int(fields["srv_port"]), ready)
            found.setdefault(fields["be_name"], {})[fields["srv_name"]] = slot
    return found


def tell(path: str, command: str) -> str:
    """Send a command to HAProxy's admin socket and return the response."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(5)
        connection.connect(path)
        connection.sendall(f"{command}\n".encode())
        return b"".join(iter(lambda: connection.recv(65536), b"")).decode()


@dataclass
class Watch:
    """Watches the healthy instances of services in Consul, with one thread per service."""

    token: str
    consul: str = AGENT
    instances: dict[str, list[Instance]] = field(default_factory=dict)
    changed: threading.Event = field(default_factory=threading.Event)
    over: threading.Event = field(default_factory=threading.Event)
    _asked: set[str] = field(default_factory=set)

    def add(self, services: Iterable[str]) -> None:
        """Start watching any of these services that are not yet watched."""
        for service in {*services} - self._asked:
            self._asked.add(service)
            threading.Thread(target=self._follow, args=(service,), daemon=True).start()

    def _follow(self, service: str) -> None:
        index = 0
        while not self.over.is_set():
            try:
                found, index = self._ask(service, index)
                if found != self.instances.get(service):
                    self.instances[service] = found
                    self.changed.set()
            except (Unreachable, KeyError, TypeError) as error:
                LOG.warning("Consul, %s: %s", service, error)  # HAProxy keeps its current servers
                index = 0
                self.over.wait(RETRY_SECONDS)

    def _ask(self, service: str, index: int) -> tuple[list[Instance], int]:
        consul = Consul(self.consul, lambda: self.token, "")
        entries, now = consul.block(f"health/service/{service}?passing=1", index, WAIT_SECONDS)
        every = (
            Instance(
                entry["Service"]["Address"] or entry["Node"]["Address"],
                entry["Service"]["Port"],
                TLS if "haproxy-tls" in (entry["Service"].get("Tags") or ()) else PLAIN,
            )
            for entry in entries
        )
        found = sorted(each for each in every if ADDRESS.fullmatch(each.address))
        return found, now if now >= index else 0


def synchronise(path: str, watch: Watch) -> None:
    """Update the worker's slots to match the instances in Consul."""
    slots = parse(tell(path, "show servers state"))
    watch.add(slots)
    for backend, have in slots.items():
        for change in plan_backend(watch.instances.get(backend, []), have):
            LOG.info("%s: %s %s", backend, change.slot, change.instance or "out")
            for command in commands(backend, change):
                if said := tell(path, command).strip():
                    LOG.info("%s: %s", command, said)


def attend(path: str, watch: Watch, worker: str | None, changed: bool) -> str | None:
    """Synchronise one HAProxy if the instances have changed or `worker` was replaced.

    Returns the current worker's pid, or None if HAProxy does not respond.
    """
    try:
        now = "".join(re.findall(r"^Pid: (\d+)", tell(path, "show info"), re.MULTILINE))
        if changed or now != worker:
            synchronise(path, watch)
    except OSError as error:  # HAProxy has not started yet, or is restarting
        if worker is not None:
            LOG.warning("%s: %s", path, error)
        return None  # forces a full sync once it responds
    return now


class Synchroniser(Daemon):
    """Keeps the slots of every HAProxy on this host up to date."""

    interruptible = True

    def __init__(self, sockets: Path) -> None:
        super().__init__()
        self._sockets = sockets
        self._watch = Watch(os.environ.get("CONSUL_TOKEN", ""))
        self._workers: dict[str, str | None] = {}
        self._busy = time.monotonic()

    def cycle(self) -> None:
        if changed := self._watch.changed.is_set():
            self._watch.changed.clear()
        before = self._workers
        self._workers = {
            path: attend(path, self._watch, before.get(path, ""), changed)
            for path in sorted(map(str, self._sockets.glob("*.sock")))
        }
        if changed or self._workers != before:
            self._busy = time.monotonic()

    def pause(self, stop: threading.Event, began: float) -> None:
        calm = began - self._busy > BUSY_SECONDS and None not in self._workers.values()
        self._watch.changed.wait(CALM_SECONDS if calm else LOOK_SECONDS)


if __name__ == "__main__":
    serve(lambda: Synchroniser(Path(sys.argv[1])))
