"""Has chrony follow the cluster's servers, so that the clocks agree without any other NTP server.

The servers answer the mgmt network. In orphan mode, they elect one of themselves only while no real
source is reachable. All is set through chronyc: no file is changed, and chronyd never restarts.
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
    """The part of the daemon that does this."""
    if machine.is_container():
        return {}
    return repeated("clock", Chrony(machine).reconcile, SECONDS, (BobError, OSError, ValueError))


class Chrony:
    """Starts no process unless chronyd has restarted or the servers have changed."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._applied: object = None
        self._added: set[str] = set()

    def reconcile(self) -> None:
        """Does nothing on a host without chrony."""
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
