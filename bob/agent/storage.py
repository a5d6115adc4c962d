"""Reports this host's Ceph daemons to Consul, one service per kind, and restarts OSDs."""

from __future__ import annotations

import time

from bob import logs
from bob.agent.machine import Machine
from bob.clients.consul import Consul
from bob.daemon.check import CRITICAL, PASSING, CheckReporter, Said
from bob.daemon.parts import Works, repeated
from bob.errors import BobError, Temporary
from bob.provision.agents import CEPH_SERVICES, UNIT_DIR
from bob.storage import restarts
from bob.storage.restarts import Backoff, UnitState

LOOK_SECONDS = 10.0
SYSTEMD_SECONDS = 10.0
OSD = "ceph-osd"
KILLED = ("2", "3")  # systemd's ExecMainCode, without and with a core dump


class Daemons:
    """Monitors the enabled Ceph units. Without any, a check only lists directories."""

    def __init__(self, consul: Consul, machine: Machine) -> None:
        self._consul = consul
        self._machine = machine
        self._said: dict[str, Said] = {}
        self._reporters: dict[str, CheckReporter] = {}
        self._backoffs: dict[str, Backoff] = {}

    def look(self) -> None:
        """Restart the OSDs that are due, and update each service's Consul check."""
        wanted = {service: self._units(service) for service in CEPH_SERVICES}
        states = self._states([unit for units in wanted.values() for unit in units])
        for unit in wanted[OSD]:
            self._restart_if_due(unit, states[unit])
        for service, units in wanted.items():
            if units:
                self._said[service] = self._judge(units, states)
                self._reporter(service).step()
            elif self._reporters.pop(service, None):
                self._consul.agent.deregister_service(service)

    def _units(self, service: str) -> list[str]:
        """Return the service's enabled units."""
        wanted = self._machine.matching(f"{UNIT_DIR}/{service}.target.wants/{service}@*.service")
        return sorted(path.rsplit("/", 1)[-1].removesuffix(".service") for path in wanted)

    def _states(self, units: list[str]) -> dict[str, UnitState]:
        """Query systemd for the state of each unit. Raises `Temporary`."""
        if not units:
            return {}
        show = ("systemctl", "show", "-p", "ActiveState,ExecMainCode,ExecMainStatus")
        shown = self._machine.check_output(*show, *units, timeout=SYSTEMD_SECONDS)
        blocks = shown.split("\n\n")
        if len(blocks) != len(units):
            raise Temporary(f"systemctl show listed {len(blocks)} of {len(units)} units")
        return dict(zip(units, map(_state, blocks), strict=True))

    def _restart_if_due(self, unit: str, state: UnitState) -> None:
        before = self._backoffs.get(unit, Backoff())
        due, self._backoffs[unit] = restarts.decide(state, before, time.monotonic())
        if due:
            logs.get().warning("restarting", unit=unit, state=state.state)
            for words in (("reset-failed",), ("start", "--no-block")):
                self._machine.run("systemctl", *words, unit, timeout=SYSTEMD_SECONDS)

    def _judge(self, units: list[str], states: dict[str, UnitState]) -> Said:
        bad = [
            f"{unit} keeps crashing" if found.keeps_crashing else f"{unit} is {found.state}"
            for unit in units
            if (found := states[unit]).state != "active"
        ]
        if bad:
            return Said(CRITICAL, "; ".join(bad))
        return Said(PASSING, f"{', '.join(units)} {'runs' if len(units) == 1 else 'run'}")

    def _reporter(self, service: str) -> CheckReporter:
        if service not in self._reporters:
            self._reporters[service] = CheckReporter(
                self._consul, service, lambda: self._said[service], time.monotonic
            )
        return self._reporters[service]


def _state(block: str) -> UnitState:
    found = dict(line.partition("=")[::2] for line in block.splitlines())
    killed = found.get("ExecMainCode") in KILLED
    return UnitState(found.get("ActiveState", ""), int(found["ExecMainStatus"]) if killed else 0)


def works(consul: Consul, machine: Machine) -> Works:
    """Return the worker that monitors the Ceph daemons."""
    return repeated("storage-daemons", Daemons(consul, machine).look, LOOK_SECONDS, (BobError,))
