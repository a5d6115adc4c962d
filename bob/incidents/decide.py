"""Computes each failure's next state from the down hosts and compute HA's records."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace

from bob.alerts import hosts
from bob.alerts.facts import Facts
from bob.alerts.model import Incident
from bob.incidents.record import Failure
from computeha.model import Record, Stage


def advance(
    known: Mapping[str, Failure],
    facts: Facts,
    noticed: Mapping[str, float],
    rehearsed: Collection[str] = (),
) -> dict[str, Failure]:
    """Return the updated failures by host, both ongoing and just ended. No I/O.

    `noticed` has the time at which gossip reported each host as failed.
    """
    lost = hosts.failed(facts)
    before = {host: Incident(at) for host, at in noticed.items() if host in lost}
    before |= {host: each.incident for host, each in known.items()}
    # A host that has just returned may still have the lease from before its failure.
    fenced = {host for host, each in facts.ha.records.items() if each.stage in hosts.ACTING}
    unproven = {host for host, each in known.items() if not each.fenced} - lost
    leases = {host: each for host, each in facts.ha.leases.items() if host not in unproven}
    found = {}
    for host, incident in hosts.track(
        before, replace(facts, ha=replace(facts.ha, leases=leases))
    ).items():
        record = facts.ha.records.get(host, Record(host))
        silent = f"it responds on no network ({', '.join(facts.networks)})"
        cause = silent if host in facts.down else record.reason
        failure = known.get(host) or Failure(host, cause, incident, host in rehearsed)
        # Keep the first proof.
        incident = replace(incident, proof=failure.incident.proof or incident.proof)
        acted = failure.fenced or host in fenced or record.at > incident.since
        serves = host not in lost and record.stage is Stage.IN_SERVICE
        over = serves or host not in facts.zones
        found[host] = replace(
            failure, incident=incident, fenced=acted, ended=facts.now if over else 0.0
        )
    return found
