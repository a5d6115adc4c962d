"""Collects cluster facts through this node's Consul and Nomad agents."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from bob import logs
from bob.clients.api import RaftConfiguration
from bob.clients.consul import Consul, KvEntry, Member, MemberStatus
from bob.clients.nomad import Nomad
from bob.errors import BobError, Temporary
from bob.keys import HEALTH_NOMAD_TOKEN_KEY, LEADER_KEY, NODES
from healthcheck.cluster import services
from healthcheck.cluster.facts import ClusterFacts, ConsulFacts, DesiredNode, NomadFacts
from healthcheck.config import HealthConfig, OwnNetwork
from healthcheck.node.children import Children
from healthcheck.probing import Outcome, Probe, Prober, missing

CALL_SECONDS = 4.0
POOLS, CONSUL, NOMAD, ANSWERS, CEPH = "networks", "Consul", "Nomad", "services", "Ceph"


class ClusterSensor:
    """Runs the cluster probes. Call `step` and `facts` from the same thread."""

    def __init__(self, config: HealthConfig, now: Callable[[], float] = time.monotonic) -> None:
        self._config = config
        self._children = Children()
        self._networks = {
            network.name: Consul(
                f"http://127.0.0.1:{network.http_port}", config.token, timeout=CALL_SECONDS
            )
            for network in config.networks
        }
        self._consul = next(iter(self._networks.values()))
        self._nomad: Nomad | None = None
        self._token = b""
        self._prober = Prober(self._probes(), now)

    def step(self) -> None:
        """Start the probes that are due."""
        self._prober.step()

    def facts(self) -> ClusterFacts:
        """Return the latest probe results."""
        outcomes = self._prober.outcomes()
        return ClusterFacts(
            pools=outcomes[POOLS].value,
            consul=outcomes[CONSUL].value,
            nomad=outcomes[NOMAD].value,
            answers=outcomes[ANSWERS].value or (),
            ceph=_first(outcomes[CEPH]),
            missing=missing(outcomes),
        )

    def complete(self) -> bool:
        """Return whether every probe has finished at least once or timed out."""
        return all(outcome.known for outcome in self._prober.outcomes().values())

    def _probes(self) -> tuple[Probe, ...]:
        """Return the probes, each with its interval and timeout in seconds."""
        return (
            Probe(POOLS, self._pools, 3, 15),
            Probe(CONSUL, self._ask_consul, 5, 20),
            Probe(NOMAD, self._ask_nomad, 5, 20),
            Probe(ANSWERS, lambda: services.ask(self._consul), 15, 60),
            Probe(CEPH, lambda: (services.ceph(self._consul, self._children),), 30, 40),
        )

    def _pools(self) -> Mapping[str, tuple[Member, ...]]:
        """Return each network's members, from the agent that sees the most of them alive.

        This node may itself be cut off from a network, and would then see all others as failed.
        """
        own = {name: consul.agent.members() for name, consul in self._networks.items()}
        servers = [m for m in next(iter(own.values())) if m.server and _alive(m)]
        found = dict(own)
        for network in self._config.networks:
            if all(_alive(member) for member in own[network.name]):
                continue
            views = [own[network.name]]
            for server in servers:
                if server.name != self._config.node:
                    views += self._view_of(server, network)
            found[network.name] = max(views, key=lambda view: sum(map(_alive, view)))
        return found

    def _view_of(self, server: Member, network: OwnNetwork) -> list[tuple[Member, ...]]:
        """Return another server's member list for a network, or [] if it does not respond."""
        consul = Consul(
            f"https://{server.address}:{network.https_port}",
            self._config.token,
            Path(self._config.consul_ca),
            CALL_SECONDS,
        )
        try:
            return [consul.agent.members()]
        except BobError as error:
            logs.get().debug("no report", server=server.name, error=str(error))
            return []

    def _ask_consul(self) -> ConsulFacts:
        consul = self._consul
        raft = consul.operator.raft(stale=True)
        lock = consul.kv.get(LEADER_KEY)
        return ConsulFacts(
            leader=_leader(raft),
            voters=raft.voters,
            specs={
                entry.key.removeprefix(NODES): _desired(entry) for entry in consul.kv.list(NODES)
            },
            checks=consul.catalog.checks(stale=True),
            robot=bool(lock and lock.session),
        )

    def _ask_nomad(self) -> NomadFacts:
        entry = self._consul.kv.get(HEALTH_NOMAD_TOKEN_KEY)
        if entry is None:
            raise Temporary("it has no token yet; bob init with the same inventory creates one")
        nomad = self._nomad
        if nomad is None or entry.value != self._token:  # otherwise reuse the connection
            ca, self._token = Path(self._config.nomad_ca), entry.value
            nomad = Nomad(self._config.nomad, entry.value.decode(), ca, CALL_SECONDS)
            self._nomad = nomad
        # Nomad's Raft configuration needs the management token, but peer addresses are public.
        leader, peers = nomad.leader(), nomad.peers()
        servers = {_host(server.address): server.name for server in nomad.state.servers()}
        return NomadFacts(
            leader=servers.get(_host(leader), leader),
            voters=frozenset(servers.get(_host(peer), peer) for peer in peers),
            nodes=nomad.state.nodes(stale=True),
            jobs=nomad.state.job_states(stale=True),
        )


def _alive(member: Member) -> bool:
    return member.status is MemberStatus.ALIVE


def _desired(entry: KvEntry) -> DesiredNode:
    document: Mapping[str, Any] = json.loads(entry.value)
    return DesiredNode(str(document.get("role", "client")), str(document.get("state", "member")))


def _leader(raft: RaftConfiguration) -> str:
    return raft.leader.name if raft.leader else ""


def _host(address: str) -> str:
    """Strip the port, if any, from an address."""
    return address.rpartition(":")[0] or address


def _first(outcome: Outcome) -> Any:
    """Unwrap the Ceph probe's result, which is in a tuple because None (no Ceph) is valid."""
    return outcome.value[0] if outcome.value else None
