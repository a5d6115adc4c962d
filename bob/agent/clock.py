"""Syncs chrony to the cluster's servers, so that clocks agree even without external NTP.

The servers serve time on the mgmt network. They run in orphan mode, electing a reference among
themselves only while no real source is reachable. Everything is set through chronyc: no file is
changed, and chronyd never restarts.
"""

from __future__ import annotations

import json
from ipaddress import IPv4Interface

from bob.agent.machine import Machine
from bob.daemon.parts import Works, repeated
from bob.errors import BobError
from bob.provision import consul_config
from bob.provision.agents import consul_agent
from inventory import NetworkName

PID_FILE = "/run/chrony/chronyd.pid"
SECONDS, CALL_SECONDS = 30.0, 10.0
ORPHAN = ("stratum", "10", "orphan")
PRESENT = "Source already present"


def works(machine: Machine) -> Works:
    """Return the worker that configures chrony, or none in a container."""
    if machine.is_container():
        return {}
    return repeated("clock", Chrony(machine).reconcile, SECONDS, (BobError, OSError, ValueError))


class Chrony:
    """Configures chrony. Runs chronyc only after chronyd restarts or the servers change."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._applied: object = None
        self._added: set[str] = set()

    def reconcile(self) -> None:
        """Add the cluster's servers as time sources and drop former ones, if chrony is running."""
        running = self._machine.path(PID_FILE)
        if not running.exists():
            return
        place = consul_agent(NetworkName.MGMT).config_dir / consul_config.CONFIG_FILE
        config = json.loads(self._machine.path(place).read_bytes())
        own, servers = config["bind_addr"], set(config["retry_join"])
        state = running.stat().st_mtime_ns, servers
        if state == self._applied:
            return
        if own in servers:
            self._chronyc("allow", self._network(own))
            self._chronyc("local", *ORPHAN)
        for former in self._added - servers:
            self._machine.run("chronyc", "delete", former, timeout=CALL_SECONDS)
        self._added &= servers
        for server in sorted(servers - {own}):
            words = ("chronyc", "add", "server", server, "iburst")
            added = self._machine.run(*words, timeout=CALL_SECONDS)
            if not added.code:
                self._added.add(server)
            elif PRESENT not in added.output:
                raise OSError(f"chronyc: {added.output}")
        self._applied = state

    def _chronyc(self, *words: str) -> None:
        self._machine.check_output("chronyc", *words, timeout=CALL_SECONDS)

    def _network(self, own: str) -> str:
        shown = self._machine.check_output("ip", "-o", "address", timeout=CALL_SECONDS)
        address = next((word for word in shown.split() if word.startswith(f"{own}/")), "")
        return str(IPv4Interface(address).network)
