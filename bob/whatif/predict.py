"""Combines the fencing, service and VM simulations into one prediction. No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from bob.durations import rounded
from bob.state.view import ClusterView
from bob.whatif import fencing, namespaces, services, vms
from bob.whatif.facts import Facts, Healing
from bob.whatif.scenario import MGMT, Scenario, after, parse
from bob.whatif.services import STOPS, ServiceFate
from bob.whatif.vms import Outcome, VmFate
from computeha.model import Record, Stage

NEEDED = ("ceph", "mariadb", "rabbitmq", "haproxy", "keystone", "placement", "neutron", "nova")
WORDS = {
    Outcome.NO_ROOM: "would find no room",
    Outcome.DOWN: "would stay down",
    Outcome.IMPAIRED: "would be impaired",
    Outcome.RESTARTS: "would restart on other hosts",
    Outcome.MIGRATES: "would be live-migrated",
}
BAD = (Outcome.NO_ROOM, Outcome.DOWN, Outcome.IMPAIRED)
NAMED = 5


@dataclass(frozen=True)
class Measured:
    """The last real evacuation: `seconds` from its detection until the last VM ran again."""

    host: str
    at: float
    vms: int
    seconds: float
    rehearsal: bool


@dataclass(frozen=True)
class Prediction:
    """The predicted effects of a failure.

    `survives` is null if too little is known. `rehearsal` has each service's downtime in the last
    rehearsal.
    """

    target: str
    summary: str
    survives: bool | None
    steps: list[str]
    vms: list[VmFate]
    services: list[ServiceFate]
    measured: Measured | None
    rehearsal: dict[str, Any]


def count_vms(number: int) -> str:
    """Format a count, like "1 VM" or "1,200 VMs"."""
    return f"{number:,} VM{'s' * (number != 1)}"


def measured(healing: Healing) -> Measured | None:
    """Return the timing of the last evacuation, or None if there has been none."""
    for each in reversed(healing.failures):
        if (seconds := each.evacuation) is not None:
            since, count = each.incident.since, len(each.incident.vms)
            return Measured(each.host, since, count, round(seconds, 1), each.rehearsal)
    return None


def predict(facts: Facts, target: str) -> Prediction:
    """Predict the effects of `target` failing. Raises `UsageError` for an unknown target."""
    scenario, healing = parse(target, facts.view), facts.healing
    view = after(facts.view, scenario)
    jobs = services.fates(view, scenario, facts.reserved)
    fates = list(filter(None, (*jobs, services.storage(view, scenario))))
    has_neutron = not any(e.outcome == STOPS and e.name in NEEDED[1:] for e in fates)
    repairs = has_neutron and bool(view.consul[MGMT].leader) and not healing.robot_paused
    fates += namespaces.fates(view, scenario, healing.namespaces, repairs=repairs)
    stopped = [each.name for each in fates if each.outcome == STOPS]
    wanted, idle = view.cluster.compute_ha, _idle(view, healing)
    records = fencing.simulate(view, healing, scenario, wanted) if wanted and not idle else {}
    obstacle = idle or next((f"evacuation needs {n}" for n in NEEDED if n in stopped), "")
    found = vms.fates(facts, view, scenario, records, obstacle, storage_stops="ceph" in stopped)
    rank = {outcome: number for number, outcome in enumerate(Outcome)}
    moved = sorted(found, key=lambda each: rank[each.outcome])
    counts, last = Counter(each.outcome for each in moved), measured(healing)
    parts = [f"{count_vms(counts[each])} {words}" for each, words in WORDS.items() if counts[each]]
    if last and counts[Outcome.RESTARTS]:
        parts[-1] += f" in about {rounded(last.seconds)}"
    if facts.unknown:
        parts = [f"the effect on VMs is unknown ({facts.unknown})"]
    quorum = view.consul[MGMT].leader
    parts += [] if quorum else ["the cluster would lose its quorum"]
    parts = parts or ["no running VM would be affected"]
    parts.append(_of_services(fates) if view.nomad_known else "Nomad is down")
    steps = _steps(scenario, records) if moved or facts.unknown else ()
    harmed = stopped or not quorum or any(counts[each] for each in BAD)
    return Prediction(
        target,
        f"If {scenario.title}: {'; '.join(parts)}.",
        False if harmed else None if facts.unknown or not view.nomad_known else True,
        [*steps, *services.robot(view, scenario, paused=healing.robot_paused)],
        moved,
        fates,
        last,
        dict(healing.rehearsal),
    )


def _of_services(fates: list[ServiceFate]) -> str:
    for outcome, verb in ((STOPS, "stop"), (services.INTERRUPTED, "be interrupted")):
        if names := [each.name for each in fates if each.outcome == outcome]:
            which = ", ".join(names) if len(names) <= NAMED else f"{len(names)} services"
            return f"{which} would {verb}"
    return "no service would stop"


def _idle(view: ClusterView, healing: Healing) -> str:
    """Return why compute HA would do nothing, or "" if it would act."""
    if (wanted := view.cluster.compute_ha) is None:
        return "the inventory has no compute_ha"
    if wanted.mode != "act" or healing.ha_paused:
        return "compute HA is paused" if healing.ha_paused else "compute HA only observes"
    return "" if view.consul[MGMT].leader else "compute HA has no leader without a quorum"


def _steps(scenario: Scenario, records: Mapping[str, Record]) -> Iterator[str]:
    for host in sorted(scenario.hosts & records.keys())[:NAMED]:
        record = records[host]
        if record.stage is Stage.EVACUATING:
            yield f"Compute HA fences {host} and evacuates its VMs. Proof: {record.proof}."
        elif record.stage is Stage.MIGRATING:
            yield f"Compute HA live-migrates the VMs of {host}: {record.reason}."
        elif record.stage is Stage.FENCED:
            yield f"{host} is already fenced."
        elif record.held:
            yield f"Compute HA does not evacuate {host}: {record.held}."
