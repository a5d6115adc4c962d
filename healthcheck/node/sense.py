"""Probes this node continually, and combines the latest results into a snapshot."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from bob.clients.consul import Consul, Member
from bob.errors import BobError
from healthcheck.config import HealthConfig, OwnNetwork
from healthcheck.node import disks, echo, host
from healthcheck.node.children import Children
from healthcheck.node.facts import Echo, Memory, Nic, NodeFacts, Pool, Unit
from healthcheck.node.judge_networks import neighbours
from healthcheck.node.links import LinkWatch
from healthcheck.node.switches import Ears
from healthcheck.probing import Outcome, Probe, Prober, missing
from sidecars.compute import freezes

CALL_SECONDS = 2.0  # the Consul agent responds from memory
WINDOW_SECONDS = 600.0
PATIENT_SECONDS = 20.0  # how long an echo stays valid; neighbours are probed every 5 s
LINKS, SWITCHES, POOLS, ECHOES = "links", "switches", "neighbours", "echo"
SPACES, DISKS, MEMORY, CLOCK, UNITS = "file systems", "disks", "memory", "clock", "units"
NAMES, PYTHON, PRESSURE, FREEZES = "names", "python", "cpu pressure", "frozen guests"
CONNECTIONS = "connections"


class NodeSensor:
    """Runs the node's probes. Call `step` and `facts` from the same thread."""

    def __init__(self, config: HealthConfig, now: Callable[[], float] = time.monotonic) -> None:
        self._config = config
        self._now = now
        self._children = Children()
        self._ears = Ears()
        self._pools = Pools(config.networks, config.token)
        self._recent = Recent()
        self._heard: dict[tuple[str, str], tuple[float, Echo]] = {}
        self.links = LinkWatch(config.networks, lambda: self._prober.soon(LINKS))
        self._prober = Prober(self._probes(), now)

    def step(self) -> None:
        """Start the probes that are due."""
        self._prober.step()

    def facts(self) -> NodeFacts:
        """Return the latest probe results."""
        outcomes = self._prober.outcomes()
        self._recent.note(self._now(), _counters(outcomes))
        return facts_of(self._config, outcomes, self._recent.risen(self._now()))

    def complete(self) -> bool:
        """Return whether every probe has finished at least once or timed out."""
        return all(outcome.known for outcome in self._prober.outcomes().values())

    def _probes(self) -> tuple[Probe, ...]:
        """Return the probes, each with its interval and timeout in seconds."""
        names, children = self._config.units, self._children
        return (
            # A fallback for changes that the kernel did not announce.
            Probe(LINKS, self.links.sense, 300, 20),
            Probe(SWITCHES, self._switches, 30, 10),
            Probe(POOLS, self._pools.sense, 3, 10),
            Probe(ECHOES, self._echoes, 5, 10),
            Probe(SPACES, lambda: disks.spaces(children), 30, 20),
            Probe(DISKS, lambda: disks.disks(children), 900, 60),
            Probe(MEMORY, host.memory, 15, 5),
            Probe(PRESSURE, host.CpuPressure().sense, 5, 20),
            Probe(CLOCK, host.clock, 60, 5),
            Probe(UNITS, host.Systemd(children, names).units, 10, 15),
            Probe(NAMES, lambda: host.names(children), 30, 15),
            Probe(PYTHON, host.lost_python, 60, 5),
            Probe(FREEZES, freezes.ages, 15, 20),
            Probe(CONNECTIONS, host.connections, 30, 20),
        )

    def _switches(self) -> Mapping[str, frozenset[str]]:
        nics: Mapping[str, Nic | None] = self._prober.outcomes()[LINKS].value or {}
        return self._ears.hear({network: nic.name for network, nic in nics.items() if nic})

    def _echoes(self) -> echo.Echoes:
        facts = facts_of(self._config, self._prober.outcomes(), {})
        asked = {
            (network, member.name): member.address
            for network in facts.addresses
            for member in neighbours(facts, network)
        }
        found = echo.ask(self._config.echo_port, self._config.networks, asked)
        now = self._now()
        self._heard |= {who: (now, one) for who, one in found.items()}
        self._heard = {
            who: (moment, one)
            for who, (moment, one) in self._heard.items()
            if who in asked and now - moment <= PATIENT_SECONDS
        }
        return {who: replace(one, fresh=who in found) for who, (_, one) in self._heard.items()}


def facts_of(
    config: HealthConfig,
    outcomes: Mapping[str, Outcome],
    recent: Mapping[tuple[str, str], int],
) -> NodeFacts:
    """Build a snapshot from the probes' outcomes."""

    def value(name: str) -> Any:
        return outcomes[name].value

    return NodeFacts(
        node=config.node,
        addresses={network.name: network.address for network in config.networks},
        nics=value(LINKS),
        switches=value(SWITCHES),
        pools=value(POOLS),
        echoes=value(ECHOES),
        spaces=value(SPACES),
        disks=value(DISKS),
        memory=value(MEMORY),
        saturated=value(PRESSURE),
        clock=value(CLOCK),
        units=value(UNITS),
        names=value(NAMES),
        lost_python=value(PYTHON),
        freezes=value(FREEZES),
        connections=value(CONNECTIONS),
        recent=recent,
        missing=missing(outcomes),
    )


def _counters(outcomes: Mapping[str, Outcome]) -> Mapping[tuple[str, str], int]:
    """Extract the monotonic counters, from which `Recent` derives the recent events."""
    nics: Mapping[str, Nic | None] = outcomes[LINKS].value or {}
    units: tuple[Unit, ...] = outcomes[UNITS].value or ()
    memory: Memory | None = outcomes[MEMORY].value
    found = {("link", network): nic.changes for network, nic in nics.items() if nic}
    found |= {("restarts", unit.name): unit.restarts for unit in units}
    if memory:
        found["killed", ""] = memory.killed
    return found


class Pools:
    """The gossip members seen by this node's Consul agents, one agent per network.

    The last member lists are cached, so that neighbours can be probed while an agent is down.
    """

    def __init__(self, networks: Sequence[OwnNetwork], token: str) -> None:
        self._agents = {
            network.name: Consul(
                f"http://127.0.0.1:{network.http_port}", token, timeout=CALL_SECONDS
            )
            for network in networks
        }
        self._last: dict[str, tuple[Member, ...]] = {}

    def sense(self) -> Mapping[str, Pool]:
        """Return every network's pool, even if its agent does not respond."""
        return {name: self._ask(name, consul) for name, consul in self._agents.items()}

    def _ask(self, network: str, consul: Consul) -> Pool:
        try:
            self._last[network] = consul.agent.members()
        except BobError as error:
            return Pool(self._last.get(network, ()), error.message)
        return Pool(self._last[network])


class Recent:
    """Counts events in a sliding window, from samples of monotonic counters."""

    def __init__(self, window: float = WINDOW_SECONDS) -> None:
        self._window = window
        self._seen: dict[tuple[str, str], list[tuple[float, int]]] = {}

    def note(self, now: float, counters: Mapping[tuple[str, str], int]) -> None:
        """Record the counters. One that has decreased is taken to have restarted from zero."""
        for key, value in counters.items():
            seen = self._seen.setdefault(key, [])
            if seen and value < seen[-1][1]:
                seen.clear()
                seen.append((now, 0))
            if not seen or value != seen[-1][1]:
                seen.append((now, value))

    def risen(self, now: float) -> Mapping[tuple[str, str], int]:
        """Return each counter's increase within the window."""
        found = {}
        for key, seen in self._seen.items():
            # The baseline is the value at the start of the window.
            while len(seen) > 1 and seen[1][0] < now - self._window:
                seen.pop(0)
            found[key] = seen[-1][1] - seen[0][1]
        return found
