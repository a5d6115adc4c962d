"""`bob doctor`: what is wrong with the cluster and its nodes, and what to do about it."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING

from bob import console, logs
from bob.commands._cluster import ClusterOption
from bob.console import Format, OutputOption
from bob.errors import BobError, Degraded

if TYPE_CHECKING:
    from bob.state.operator_context import Context
    from healthcheck.findings import Finding


def doctor(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """Diagnose the cluster and suggest fixes. Exits 9 if degraded.

    Symptoms are listed under their cause. Without Consul, it reports what the workstation can see.
    """
    from bob.commands._cluster import load_context
    from healthcheck.doctor.decide import decide
    from healthcheck.doctor.render import render
    from healthcheck.doctor.sense import sense

    context = load_context(cluster)
    seen = sense(context)
    advice = _advice(context) if seen.told else []
    found = decide(seen, advice=advice)
    if len(found.bad) > 1:  # services may be to blame for others
        found = decide(seen, _needs(), advice)
    console.emit(found.as_json(), output, lambda: render(found, console.out))
    if not found.healthy:
        what = [f"{bad.place}: {bad.finding.subject}: {bad.finding.what}" for bad in found.bad]
        raise Degraded(
            f"cluster {found.cluster} is degraded: {console.first_of(what)}",
            cure=found.bad[0].finding.cure,
        )


def _advice(context: Context) -> list[Finding]:
    from bob.cloud.upgrade import advice as upgrades
    from bob.services.catalogue import own_catalogue
    from bob.services.release import recorded
    from bob.upkeep import advice

    try:
        found = advice.sense(context.consul(), own_catalogue())
        release = recorded(context.consul())
    except BobError as error:
        logs.get().warning("no hint", error=error.message)
        return []
    now = datetime.now(UTC)
    return [*advice.decide(found, now), *upgrades.decide(release, now)]


def _needs() -> dict[str, set[str]]:
    """What each of Bob's own services depends on, directly or not."""
    from bob.services.catalogue import own_catalogue

    own = own_catalogue()
    return {name: {one.name for one in own.in_order(name)} - {name} for name in own.names()}
