"""`bob doctor`: what is wrong with the cluster and its nodes, and what to do about it."""

from __future__ import annotations

from bob import console
from bob.commands._cluster import ClusterOption
from bob.console import Format, OutputOption
from bob.errors import Degraded


def doctor(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """Diagnose the cluster and suggest fixes. Exits 9 if degraded.

    Symptoms are listed under their cause. Without Consul, it reports what the workstation can see.
    """
    from bob.commands._cluster import load_context
    from bob.upkeep.diagnosis import diagnose
    from healthcheck.doctor.render import render
    from healthcheck.doctor.sense import sense

    context = load_context(cluster)
    found = diagnose(sense(context), context.consul())
    console.emit(found.as_json(), output, lambda: render(found, console.out))
    if not found.healthy:
        what = [f"{bad.place}: {bad.finding.subject}: {bad.finding.what}" for bad in found.bad]
        raise Degraded(
            f"cluster {found.cluster} is degraded: {console.first_of(what)}",
            cure=found.bad[0].finding.cure,
        )
