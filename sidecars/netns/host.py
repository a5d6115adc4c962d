"""Runs the namespaces that the robot has assigned to this host, and reports their state.

    host.py NODE HOST:PORT CORES MEMORY CONNECTIONS

It removes a namespace only after Consul has said so. They all keep running when it exits.
"""

from __future__ import annotations

import json
import os
import shutil
import sys
import threading
import time

from sidecars.netns import namespace
from sidecars.netns.instance import Instance
from sidecars.netns.namespace import Namespace
from sidecars.netns.records import ASSIGNMENTS, COUNTERS, DATA, ERASURES, STATES, Assignment
from sidecars.netns.units import Limits
from sidecars.runtime import consul
from sidecars.runtime.daemon import Daemon, serve
from sidecars.runtime.log import StateLog
from sidecars.runtime.settings import secrets_directory, token_in

IDLE_SECONDS, BUSY_SECONDS, STARTING_SECONDS = 15.0, 0.25, 15.0
REPAIR_SECONDS, REPORT_SECONDS = 30.0, 10.0


class Host(Daemon):
    """The `netns` service on one host."""

    interval, stall_seconds = 2.0, 300.0

    def __init__(self, node: str, address: str, limits: Limits) -> None:
        super().__init__(address)
        token = token_in(secrets_directory() / "token")
        self._assignments = consul.Consul(consul.AGENT, token, f"{ASSIGNMENTS}{node}/")
        self._states = consul.Consul(consul.AGENT, token, f"{STATES}{node}/")
        self._erasures = consul.Consul(consul.AGENT, token, f"{ERASURES}{node}/")
        self._node, self._limits, self._changed = node, limits, threading.Event()
        self._wanted: dict[str, Assignment] = {}
        self._instances: dict[str, Instance] = {}
        self._published: dict[str, bytes] = {}
        self._counters, self._fault, self._log = b"", "starting", StateLog()
        self._outdated, self._repair_due, self._report_due = True, 0.0, 0.0

    def start(self) -> None:
        namespace.HOME.mkdir(mode=0o700, exist_ok=True)
        self._assignments.watch(self._changed)

    def cycle(self) -> None:
        faults = []
        for step in (self._read, self._clean, self._run, self._publish):
            try:
                step()
            except (OSError, consul.Unreachable) as error:
                faults.append(str(error))
        self._fault = faults[0] if faults else ""
        self._log(self._fault or "ready")

    def pause(self, stop: threading.Event, began: float) -> None:
        seconds = self.interval if self._instances or self._fault else IDLE_SECONDS
        if any(began - each.started < STARTING_SECONDS for each in self._instances.values()):
            seconds = BUSY_SECONDS
        self.interruptible = True
        if not stop.is_set() and self._changed.wait(seconds):
            self._changed.clear()
            self._outdated = True
        self.interruptible = False

    def health(self, path: str) -> tuple[int, str]:
        return (503, fault) if (fault := self._fault) else super().health(path)

    def _read(self) -> None:
        if not self._outdated:
            return
        found = self._assignments.read().items()
        self._wanted = {name: Assignment.parse(entry.value) for name, entry in found}
        known = {each.namespace: each for each in self._instances.values()}
        places = {name: Namespace.of(each.replica.port) for name, each in self._wanted.items()}
        self._instances = {
            name: known.get(place) or Instance(place, self._limits)
            for name, place in places.items()
        }
        self._outdated = False
        if known.keys() - places.values():
            self._repair_due = 0.0

    def _clean(self) -> None:
        """Remove unassigned namespaces, and notice ports that the switch has lost."""
        if self._outdated or time.monotonic() < self._repair_due:
            return
        plugged = namespace.switch_ports()
        wanted = {each.namespace.name: each for each in self._instances.values()}
        for name in (plugged | namespace.existing()) - wanted.keys():
            Namespace(name).remove()
        for name in wanted.keys() - plugged:
            wanted[name].replug()
        self._repair_due = time.monotonic() + REPAIR_SECONDS
        self._erase()

    def _erase(self) -> None:
        """Delete the data that the robot has named. A missing assignment is no reason to."""
        for name in self._erasures.read():
            for each in DATA.glob("*"):
                if each.name == name:
                    shutil.rmtree(each)
            self._erasures.delete(name)

    def _run(self) -> None:
        for name, each in self._instances.items():
            each.cycle(self._wanted[name])

    def _publish(self) -> None:
        if self._outdated:
            return
        if time.monotonic() >= self._report_due:
            # The robot deletes the states of a host that seems to be down.
            self._published = {name: each.value for name, each in self._states.read().items()}
            programs = {name: each.program for name, each in self._instances.items()}
            counters = json.dumps({n: e.counters() for n, e in programs.items() if e}).encode()
            if counters != self._counters:
                self._states.call("PUT", f"kv/{COUNTERS}{self._node}", counters)
            self._counters, self._report_due = counters, time.monotonic() + REPORT_SECONDS
        for name, each in self._instances.items():
            if (state := each.state.dump()) != self._published.get(name):
                self._states.call("PUT", f"kv/{STATES}{self._node}/{name}", state)
                self._published[name] = state
        is_clean = time.monotonic() < self._repair_due
        for name in self._published.keys() - self._instances.keys() if is_clean else ():
            self._states.delete(name)
            del self._published[name]


def main() -> Host:
    """Build the daemon from the command line."""
    cores, memory, connections = map(int, sys.argv[3:])
    limits = Limits(min(cores, os.cpu_count() or 1), memory, connections)
    return Host(sys.argv[1], sys.argv[2], limits)


if __name__ == "__main__":
    serve(main)
