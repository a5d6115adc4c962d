"""Everything that `bob doctor` finds, for the command and for alerts."""

from __future__ import annotations

from datetime import UTC, datetime

from bob import logs
from bob.clients.consul import Consul
from bob.cloud import crashes
from bob.cloud.upgrade import advice as upgrades
from bob.errors import BobError
from bob.services.catalogue import own_catalogue
from bob.services.release import recorded
from bob.upkeep import advice
from healthcheck.doctor.decide import Diagnosis, decide
from healthcheck.doctor.facts import Observation
from healthcheck.findings import Finding, Level


def diagnose(seen: Observation, consul: Consul) -> Diagnosis:
    """Return the observation's findings, plus failed operations, crashed VMs and advice."""
    # Notes, since the cluster may be fine, and each has an alert of its own.
    cure = "Fix the cause and resume it with bob op retry, or end it with bob op abort."
    more = [Finding(Level.NOTE, "robot", each, cure) for each in seen.status.failures]
    if seen.told:
        more += [*crashes.findings(crashes.parse(seen.told.crashes)), *_advice(consul)]
    found = decide(seen, advice=more)
    # With several failures, use service dependencies to find the root cause.
    return decide(seen, _needs(), more) if len(found.bad) > 1 else found


def _advice(consul: Consul) -> list[Finding]:
    try:
        found, release = advice.sense(consul, own_catalogue()), recorded(consul)
    except BobError as error:
        logs.get().warning("no hint", error=error.message)
        return []
    now = datetime.now(UTC)
    return [*advice.decide(found, now), *upgrades.decide(release, now)]


def _needs() -> dict[str, set[str]]:
    """Return the transitive dependencies of each of Bob's own services."""
    own = own_catalogue()
    return {name: {one.name for one in own.in_order(name)} - {name} for name in own.names()}
