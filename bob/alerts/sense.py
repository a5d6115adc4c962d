"""Collects alerting's inputs: the `bob doctor` diagnosis, compute HA state and operations."""

from __future__ import annotations

import time

from bob import keys
from bob.alerts.facts import Attention, ComputeHa, Facts
from bob.alerts.model import State
from bob.clients.consul import Consul, MemberStatus
from bob.cloud import crashes
from bob.daemon.codec import Shelf
from bob.errors import Temporary
from bob.monitoring import documents
from bob.operations import record
from bob.operations.record import Operation
from bob.services.specs import read_specs
from bob.state.cluster_records import ClusterRecords
from bob.state.node_context import NodeContext
from bob.state.status.view import AgentState
from bob.state.view import MEMBER
from bob.upkeep.diagnosis import diagnose
from computeha.evacuation.facts import Progress
from computeha.model import Lease, Record, ending
from healthcheck.doctor import sense as doctor
from healthcheck.findings import Level
from healthcheck.records import CLUSTERCHECK, NODECHECK

PLANNED = ("maintain", "rehearse")
GONE = {AgentState.FAILED, AgentState.LEFT, AgentState.ABSENT}


def alive(consul: Consul) -> frozenset[str]:
    """Return the nodes that are alive according to this host's gossip."""
    return frozenset(m.name for m in consul.agent.members() if m.status is MemberStatus.ALIVE)


def sense(consul: Consul, state: State) -> Facts:
    """Collect one cycle's facts. `consul` needs the robot's permissions. Raises `BobError`."""
    records = ClusterRecords(consul)
    specs, known = records.nodes(), NodeContext.on_server(records)
    seen = doctor.sense(known.among(alive(consul)))
    if seen.told is None:
        raise Temporary(seen.why)
    diagnosis = diagnose(seen, consul)
    operations = record.ConsulStore(consul).unfinished()
    history = tuple(key.removeprefix(keys.HISTORY) for key in consul.kv.keys(keys.HISTORY))
    new = sorted(set(history) - set(state.operations)) if state.reported else []
    running = {each.id: each for each in operations if each.state is record.State.RUNNING}
    services = read_specs(consul) if running else {}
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
        | {each.target for each in running.values() if each.kind in PLANNED},
        settling=frozenset(
            line.place
            for line in diagnosis.lines
            if line.finding.subject in (NODECHECK, CLUSTERCHECK)
            and line.finding.level is not Level.OK
        ),
        spare=seen.status.spare.sentence if seen.status.spare else "",
        ha=compute_ha(consul),
        operations=operations,
        history=history,
        finished=[
            Operation.model_validate_json(entry.value)
            for name in new
            if (entry := consul.kv.get(keys.HISTORY + name))
        ],
        silences=documents.read(consul, keys.ALERT_SILENCES_KEY),
        crashes=crashes.parse(seen.told.crashes),
        starting=frozenset(
            name for name, spec in services.items() if spec.operation in running and not spec.before
        ),
    )


def compute_ha(consul: Consul) -> ComputeHa:
    """Read compute HA's records and its leader's report."""
    found = consul.kv.lists((keys.HA_HOSTS, keys.HA_LEASES, keys.HA_EVACUATIONS))
    report = documents.read(consul, keys.HA_REPORT_KEY)
    hosts = report.get("hosts", {})
    return ComputeHa(
        Shelf(Record, keys.HA_HOSTS).read(found[keys.HA_HOSTS]),
        Shelf(Lease, keys.HA_LEASES).read(found[keys.HA_LEASES]),
        Shelf(Progress, keys.HA_EVACUATIONS).read(found[keys.HA_EVACUATIONS]),
        {ending(vm): name for it in hosts.values() for vm, name in it.get("names", {}).items()},
        report.get("leader", ""),
        {
            host: Attention(it["attention"]["level"], it["attention"]["why"])
            for host, it in hosts.items()
            if "attention" in it
        },
        report.get("missing", ()),
    )
