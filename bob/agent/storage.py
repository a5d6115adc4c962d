"""Tells Consul how Ceph's daemons on this host are: a service for each kind that there is."""

from __future__ import annotations

import time

from bob.agent.machine import Machine
from bob.clients.consul import Consul
from bob.daemon.check import CRITICAL, PASSING, CheckReporter, Said
from bob.daemon.parts import Works, repeated
from bob.errors import BobError
from bob.provision.agents import CEPH_SERVICES, UNIT_DIR

LOOK_SECONDS = 10.0
SYSTEMD_SECONDS = 10.0


class Daemons:
    """Whether the units that are to run do so. Without any it costs a look into a folder."""

    def __init__(self, consul: Consul, machine: Machine) -> None:
        self._consul = consul
        self._machine = machine
        self._said: dict[str, Said] = {}
        self._reporters: dict[str, CheckReporter] = {}

    def look(self) -> None:
        """Once."""
        wanted = {service: self._units(service) for service in CEPH_SERVICES}
        states = self._states([unit for units in wanted.values() for unit in units])
        for service, units in wanted.items():
            if units:
                self._said[service] = self._judge(units, states)
                self._reporter(service).step()
            elif self._reporters.pop(service, None):
                self._consul.agent.deregister_service(service)

    def _units(self, service: str) -> list[str]:
        """Those that start with the host."""
        wanted = self._machine.matching(f"{UNIT_DIR}/{service}.target.wants/{service}@*.service")
        return sorted(path.rsplit("/", 1)[-1].removesuffix(".service") for path in wanted)

    def _states(self, units: list[str]) -> dict[str, str]:
        """`is-active` prints a line for each."""
        if not units:
            return {}
        ran = self._machine.run("systemctl", "is-active", *units, timeout=SYSTEMD_SECONDS)
        return dict(zip(units, ran.output.split(), strict=False))

    def _judge(self, units: list[str], states: dict[str, str]) -> Said:
        bad = [f"{u} is {state}" for u, state in states.items() if u in units and state != "active"]
        if bad:
            return Said(CRITICAL, "; ".join(bad))
        return Said(PASSING, f"{', '.join(units)} {'runs' if len(units) == 1 else 'run'}")

    def _reporter(self, service: str) -> CheckReporter:
        if service not in self._reporters:
            self._reporters[service] = CheckReporter(
                self._consul, service, lambda: self._said[service], time.monotonic
            )
        return self._reporters[service]


def works(consul: Consul, machine: Machine) -> Works:
    """The part of the daemon."""
    return repeated("storage-daemons", Daemons(consul, machine).look, LOOK_SECONDS, (BobError,))
