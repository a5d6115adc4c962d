"""Keeps the host firewall up to date, with blocking Consul queries and a periodic repair."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from bob import logs
from bob.agent.gossip import ConsulPool, answers
from bob.agent.machine import Machine
from bob.clients.consul import Consul, Member, MemberStatus
from bob.daemon.check import WARNING, CheckReporter, Said
from bob.daemon.parts import LOOK_PATIENCE, Beat, Works, repeated
from bob.errors import BobError
from bob.firewall.host import HostFirewall
from bob.firewall.policy import Policy
from bob.keys import FIREWALL_KEY
from bob.provision.agents import CONSUL_GOSSIP_PORT, FIREWALL_SERVICE, LOOPBACK
from inventory import NetworkName

REPAIR_SECONDS = 10.0  # each repair runs nft once
WAIT_SECONDS = 50.0
PAUSE_SECONDS, RETRY_SECONDS = 0.2, 2.0
ISOLATED_SECONDS = 60.0
ASKED = 3  # number of peers to probe


class Probes:
    """See `bob.firewall.host.Probes`."""

    def __init__(self, node: str, machine: Machine) -> None:
        self._node = node
        self._pool = ConsulPool(NetworkName.MGMT, machine)

    def peers(self, admitted: Callable[[str], bool]) -> bool:
        others = [m.address for m in self._alive() if m.name != self._node and admitted(m.address)]
        return any(answers(address, CONSUL_GOSSIP_PORT) for address in others[:ASKED])

    def ssh(self, port: int) -> bool:
        own = (member.address for member in self._alive() if member.name == self._node)
        return answers(next(own, LOOPBACK), port)

    def _alive(self) -> list[Member]:
        try:
            return [each for each in self._pool.members() if each.status is MemberStatus.ALIVE]
        except BobError:
            return []


class Feeder:
    """Feeds changes from Consul to the firewall, and reports firewall faults to Consul."""

    def __init__(self, consul: Consul, node: str, firewall: HostFirewall) -> None:
        self._consul = consul
        self._node = node
        self._firewall = firewall
        self._heard = time.monotonic()
        self._reporter: CheckReporter | None = None
        self._registered = True  # a previous process may have reported a fault

    def policy(self, index: int) -> int:
        """Wait for a policy change and apply it. If there is no policy, keep the current rules."""
        found = self._consul.kv.read(FIREWALL_KEY, index=index, wait=WAIT_SECONDS)
        self._heard = time.monotonic()
        self._firewall.isolate(isolated=False)
        if found.value:
            self._firewall.follow(Policy.parse(found.value.value))
        return found.index

    def instances(self, index: int) -> int:
        """Wait for this node's service instances to change, then update the closed ports."""
        found = self._consul.catalog.node_services(self._node, index=index, wait=WAIT_SECONDS)
        closed = {
            int(word)
            for each in found.value
            for word in each.meta.get("closed", "").split()
            if word.isascii() and word.isdigit() and 0 < int(word) < 2**16
        }
        self._firewall.close(closed, reused={each.port for each in found.value} - closed)
        return found.index

    def repair(self) -> None:
        """Repair the rules. A fault is reported as a Consul service, registered while it lasts."""
        if time.monotonic() - self._heard > WAIT_SECONDS + ISOLATED_SECONDS:
            self._firewall.isolate(isolated=True)
        self._firewall.repair()
        if self._firewall.fault:
            self._reporter = self._reporter or CheckReporter(
                self._consul, FIREWALL_SERVICE, self._said, time.monotonic
            )
            self._registered = True
            self._reporter.step()
        elif self._registered:
            with suppress(BobError):  # retried at the next repair
                self._consul.agent.deregister_service(FIREWALL_SERVICE)
                self._reporter, self._registered = None, False

    def _said(self) -> Said:
        return Said(WARNING, self._firewall.fault)


def _watch(name: str, wait: Callable[[int], int], stop: threading.Event, beat: Beat) -> None:
    fault, index = logs.Fault(name), 0
    while not stop.wait(PAUSE_SECONDS):
        beat(WAIT_SECONDS + LOOK_PATIENCE)
        try:
            index = wait(index)
            fault.passed()
        except (BobError, ValueError) as error:
            fault.failed(error)
            index = 0
            stop.wait(RETRY_SECONDS)


def works(consul: Consul, node: str, machine: Machine, file: Path) -> Works:
    """Return the firewall's workers.

    The first repair restores the rules from before the reboot, and does not need Consul.
    """
    feeder = Feeder(consul, node, HostFirewall(node, file, Probes(node, machine), time.monotonic))
    watches = {"firewall policy": feeder.policy, "firewall ports": feeder.instances}
    return {
        **repeated("firewall", feeder.repair, REPAIR_SECONDS, (BobError,)),
        **{name: partial(_watch, name, wait) for name, wait in watches.items()},
    }
