"""Reports nova-compute and Neutron agents that run but whose heartbeats do not arrive.

A host's own probes cannot detect this: the process works, and only its RabbitMQ connection is
broken. The leader makes one request each to Nova and Neutron per minute.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Any

from bob.clients.consul import Consul, MemberStatus
from bob.clients.nomad import Nomad
from bob.clients.openstack import Client
from bob.cloud.plan import COMPUTE
from bob.errors import BobError
from bob.keys import EVACUATION_KEY, SERVICES
from bob.monitoring import documents
from bob.services.catalogue import own_catalogue
from bob.services.openstack import environment, login_of
from computeha.evacuation.nova import host_name
from healthcheck.findings import Finding, Level
from sidecars.compute import units

CALM_SECONDS, SUSPECT_SECONDS = 60.0, 15.0
REPORT_SECONDS = 90.0  # on top of OpenStack's own timeout: a host may just have booted
LISTED = 10
SUBJECT = "heartbeats"
UNITS = {"neutron-openvswitch-agent": units.SWITCH} | {
    program: unit for unit, (_, program) in units.ROUTING.items()
}

Agent = tuple[str, str]
"""A host and a unit."""
Json = Mapping[str, Any]


def silent(
    services: Sequence[Json],
    agents: Sequence[Json],
    alive: Collection[str],
    servers: Collection[str] = (),
) -> set[Agent]:
    """Return the agents without a heartbeat, on live hosts that are enabled for VMs. Pure.

    Only `servers` must run the L3, DHCP and metadata agents.
    """
    serving = {
        host: each["state"]
        for each in services
        if (host := host_name(each["host"])) in alive
        and each.get("status") == "enabled"
        and not each.get("forced_down")
    }
    dead = {
        (host_name(it["host"]), UNITS.get(it["binary"], "")) for it in agents if not it["alive"]
    }
    return {(host, units.COMPUTE) for host, state in serving.items() if state == "down"} | {
        (host, unit)
        for host, unit in dead
        if host in serving and (unit == units.SWITCH or (unit and host in servers))
    }


def judge(since: Mapping[Agent, float], now: float) -> Iterator[Finding]:
    """Yield a finding for each agent that has been silent for too long. Pure."""
    late = sorted(agent for agent, at in since.items() if now - at >= REPORT_SECONDS)
    for host, unit in late[:LISTED]:
        server = "Nova" if unit == units.COMPUTE else "Neutron"
        effect = "it gets no new networks" if unit in units.ROUTING else "no VM can start there"
        yield Finding(
            Level.WARNING,
            SUBJECT,
            f"{server} gets no heartbeat from {unit} on {host}, so {effect}",
            f"On {host}: journalctl -u {unit} -n 50; systemctl restart {unit}. If it is on all "
            "hosts: bob service logs rabbitmq",
            about=(f"{host}/{unit}",),
            members=(f"{unit} on {host}",),
        )
    if rest := late[LISTED:]:
        what = f"{len(rest)} more agents send no heartbeat"
        yield Finding(Level.CRITICAL, SUBJECT, what, "bob service logs rabbitmq")


class SilentAgents:
    """Polls Nova and Neutron for silent agents. `consul` needs the robot's permissions."""

    def __init__(
        self, consul: Consul, nomad: Callable[[], Nomad], leads: Callable[[], bool]
    ) -> None:
        self._consul = consul
        self._nomad = nomad
        self._leads = leads
        self._api: Client | None = None
        self._since: dict[Agent, float] = {}

    def step(self) -> float:
        """Poll once if leading; return the seconds until the next poll. Raises `BobError`."""
        if not self._leads():
            self._since = {}
            return CALM_SECONDS
        if self._consul.kv.get(EVACUATION_KEY):
            return CALM_SECONDS  # keep load off Nova during an evacuation
        found, now = self._look(), time.monotonic()
        self._since = {agent: self._since.get(agent, now) for agent in found}
        documents.report(self._consul, SUBJECT, *judge(self._since, now))
        return SUSPECT_SECONDS if found else CALM_SECONDS

    def _look(self) -> set[Agent]:
        """Return the silent agents, or none if an API fails: the APIs have their own checks."""
        if self._consul.kv.get(SERVICES + COMPUTE) is None:
            return set()
        members = [m for m in self._consul.agent.members() if m.status is MemberStatus.ALIVE]
        alive, servers = {m.name for m in members}, {m.name for m in members if m.server}
        try:
            if self._api is None:
                admin = environment(own_catalogue(), self._consul, self._nomad().variables)
                self._api = Client(login_of(self._consul, admin))
            services = self._api.listed("compute", "/os-services", "services", binary=units.COMPUTE)
            agents = self._api.listed("network", "/agents", "agents")
        except BobError:
            self._api = None  # the password may have changed
            return set()
        return silent([each for each in services if "state" in each], agents, alive, servers)
