"""Runs compute HA's real `evaluate` and `decide` against a simulated clock. No I/O."""

from __future__ import annotations

from dataclasses import replace

from bob.state.view import ClusterView
from bob.whatif.facts import Healing
from bob.whatif.scenario import Scenario
from computeha import config
from computeha.fencing import Blocklist, Power, Reading
from computeha.leader.decide import decide
from computeha.leader.evaluate import Memory, evaluate
from computeha.leader.network_state import LEASE_SECONDS, Heard, ObservedSighting, hear, see
from computeha.leader.situation import Snapshot
from computeha.leader.store import AWAY, COMPUTE
from computeha.model import Member, Own, Phase, Record, Sighting, Stage, Times
from inventory.model import ComputeHa


def rules_of(wanted: ComputeHa, networks: list[str]) -> config.Rules:
    """Build the rules that the compute HA daemon would load from its configuration file."""
    return config.Rules(
        config.matrix(networks, wanted.matrix),
        Times(**wanted.times.model_dump()),
        config.Patience(wanted.confirm, hold=wanted.hold, migrate=wanted.migrate),
        config.Limits(wanted.host_limit, wanted.max_percent, wanted.window),
    )


def simulate(
    after: ClusterView, healing: Healing, scenario: Scenario, wanted: ComputeHa
) -> dict[str, Record]:
    """Simulate the leader until every fencing proof could have arrived, and return its records."""
    networks = [each.value for each in after.cluster.network_names()]
    rules, records, memory = rules_of(wanted, networks), dict(healing.ha.records), Memory()
    hosts = tuple(
        n.name for n in after.cluster.nodes if COMPUTE in n.roles and n.name in after.specs
    )
    away = frozenset(h for h in hosts if healing.ha_paused or after.specs[h].state in AWAY)
    off = healing.bmcs & scenario.hosts
    noticed = LEASE_SECONDS + 1
    ordered = noticed + 1 + max(rules.patience.confirm, rules.patience.gather)
    killed = ordered + 1 + rules.patience.kill
    reset = max(killed, rules.times.silence) + 2
    for now in (noticed, ordered, ordered + 1, killed, killed + 1, reset):
        blocked = {address: now for each in records.values() for address in each.blocked}
        ceph = Blocklist(now, frozenset(blocked), blocked)
        snapshot = Snapshot(
            now,
            after.now + now,
            hosts,
            after.servers,
            records,
            _leases(after, healing, records, now),
            _sightings(after, now),
            read=dict.fromkeys(networks, now),
            away=away,
            readings={
                host: Reading(Power.OFF, now, own=True)
                for host in off
                if scenario.power or records.get(host, Record(host)).switched_off
            },
            blocklist=Blocklist() if wanted.ceph_keyring == "none" else ceph,
        )
        situations, memory = evaluate(snapshot, rules, memory)
        for host in scenario.hosts & situations.keys():
            if (each := situations[host]).record.stage is not Stage.EVACUATING:
                records[host] = decide(each, now, snapshot.at, 0, rules.patience)
    return records


def _links(view: ClusterView, host: str) -> dict[str, Own]:
    return {n.value: Own.WELL if view.alive(host, n) else Own.CUT for n in view.members}


def _leases(
    view: ClusterView, healing: Healing, records: dict[str, Record], now: float
) -> dict[str, Heard]:
    """Simulate the leases: a host with any working network renews, and obeys its order."""
    found = {}
    for host, lease in healing.ha.leases.items():
        links, record = _links(view, host), records.get(host)
        speaks = Own.WELL in links.values()
        if speaks and links != lease.links:
            lease = replace(lease, links=links)
        if speaks and record and record.stage is Stage.FENCING:
            lease = replace(lease, phase=Phase.FENCED, number=record.number)
        if heard := hear(None, [lease], now if speaks else 0.0):
            found[host] = heard
    return found


def _sightings(view: ClusterView, now: float) -> dict[str, ObservedSighting]:
    members = {
        network.value: {h: Member.ALIVE if view.alive(h, network) else Member.FAILED for h in known}
        for network, known in view.members.items()
    }
    speaking = filter(view.alive, view.servers)
    return {
        name: see(None, Sighting(name, 0, _links(view, name), members), now) for name in speaking
    }
