"""Reads what `bob doctor` reads, from the leader, and the records of compute HA and the robot."""

from __future__ import annotations

import time
from dataclasses import dataclass
from pathlib import Path

from bob import keys
from bob.alerts.facts import ComputeHa, Facts
from bob.alerts.model import State
from bob.clients.consul import Consul, MemberStatus
from bob.daemon.codec import Shelf
from bob.errors import Temporary
from bob.monitoring import documents
from bob.operations import record
from bob.operations.record import Operation
from bob.provision import agents, consul_config, nomad_config
from bob.state.cluster_records import ClusterRecords
from bob.state.operator_context import Context, KnownNode, Tokens
from bob.state.status.view import AgentState
from bob.state.view import MEMBER, SERVER
from bob.upkeep.diagnosis import diagnose
from computeha.evacuation.facts import Progress
from computeha.model import Lease, Record, ending
from healthcheck.doctor import sense as doctor
from healthcheck.findings import Level
from healthcheck.records import CLUSTERCHECK, NODECHECK
from inventory import NetworkName

PLANNED = ("maintain", "rehearse")
GONE = {AgentState.FAILED, AgentState.LEFT, AgentState.ABSENT}


@dataclass(frozen=True, kw_only=True)
class _FromNode(Context):
    """The cluster as a server reaches it. Dead servers are not asked: each costs a timeout."""

    credentials: Tokens
    alive: frozenset[str]

    @property
    def servers(self) -> tuple[KnownNode, ...]:
        return tuple(node for node in self.nodes if node.server and node.name in self.alive)

    @property
    def consul_ca_file(self) -> Path:
        return Path(agents.consul_agent(NetworkName.MGMT).config_dir, consul_config.CA_FILE)

    @property
    def nomad_ca_file(self) -> Path:
        return Path(agents.NOMAD_CONFIG_DIR, nomad_config.CA_FILE)

    def tokens(self) -> Tokens:
        return self.credentials


def alive(consul: Consul) -> frozenset[str]:
    """The nodes that this host's gossip sees."""
    return frozenset(m.name for m in consul.agent.members() if m.status is MemberStatus.ALIVE)


def sense(consul: Consul, state: State) -> Facts:
    """`consul` needs the rights of the robot. Raises `BobError`."""
    records = ClusterRecords(consul)
    specs, credentials = records.nodes(), Tokens.of(records.secrets())
    known = Context.of(records.cluster(), (n for n, spec in specs.items() if spec.role == SERVER))
    seen = doctor.sense(_FromNode(**vars(known), credentials=credentials, alive=alive(consul)))
    if seen.told is None:
        raise Temporary(seen.why)
    diagnosis = diagnose(seen, consul)
    operations = record.ConsulStore(consul).unfinished()
    history = tuple(key.removeprefix(keys.HISTORY) for key in consul.kv.keys(keys.HISTORY))
    new = sorted(set(history) - set(state.operations)) if state.reported else []
    running = (each for each in operations if each.state is record.State.RUNNING)
    return Facts(
        now=time.time(),
        diagnosis=diagnosis,
        zones={name: spec.zone for name, spec in specs.items()},
        networks=[network.value for network in known.networks],
        down=frozenset(
            node.name
            for node in seen.status.nodes
            if set(node.networks.values()) <= GONE and node.name not in (seen.answering or ())
        ),
        planned=frozenset(name for name, spec in specs.items() if spec.state != MEMBER)
        | {each.target for each in running if each.kind in PLANNED},
        settling=frozenset(
            line.place
            for line in diagnosis.lines
            if line.finding.subject in (NODECHECK, CLUSTERCHECK)
            and line.finding.level is not Level.OK
        ),
        spare=seen.status.spare.sentence if seen.status.spare else "",
        ha=_compute_ha(consul),
        operations=operations,
        history=history,
        finished=[
            Operation.model_validate_json(entry.value)
            for name in new
            if (entry := consul.kv.get(keys.HISTORY + name))
        ],
        silences=documents.read(consul, keys.ALERT_SILENCES_KEY),
    )


def _compute_ha(consul: Consul) -> ComputeHa:
    found = consul.kv.lists((keys.HA_HOSTS, keys.HA_LEASES, keys.HA_EVACUATIONS))
    hosts = documents.read(consul, keys.HA_REPORT_KEY).get("hosts", {}).values()
    return ComputeHa(
        Shelf(Record, keys.HA_HOSTS).read(found[keys.HA_HOSTS]),
        Shelf(Lease, keys.HA_LEASES).read(found[keys.HA_LEASES]),
        Shelf(Progress, keys.HA_EVACUATIONS).read(found[keys.HA_EVACUATIONS]),
        {ending(vm): name for host in hosts for vm, name in host.get("names", {}).items()},
    )
