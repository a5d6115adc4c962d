"""Predicts a failure's effect on load balancers, gateways and Kubernetes. No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from bob.project_services.netns import decide
from bob.state.view import MEMBER, ClusterView
from bob.whatif.scenario import MGMT, Scenario
from bob.whatif.services import DEGRADED, INTERRUPTED, MOVES, STOPS, ServiceFate
from inventory import NetworkName
from sidecars.netns.records import MASTER, Status


def fates(
    after: ClusterView, scenario: Scenario, status: Status, *, repairs: bool
) -> Iterator[ServiceFate]:
    """Yield the outcome for each group that loses a replica. The robot `repairs` with Neutron."""
    hosts = {
        name: decide.Host(
            spec.zone,
            accepts=after.alive(name) and spec.state == MEMBER,
            lost=not after.alive(name),
        )
        for name, spec in after.specs.items()
    }
    load = Counter(host for each in status.placements.values() for host in each.hosts)
    for name, each in sorted(status.placements.items(), key=lambda item: item[1].title):
        tunneled = each.subnet and each.subnet.overlay and NetworkName.TENANT in after.members
        cut, states = (
            scenario.cut(MGMT) | scenario.cut(NetworkName.TENANT if tunneled else MGMT),
            status.of(name),
        )
        if cut.isdisjoint(states):
            continue
        if each.pinned:
            if decide.has_quorum(states, cut):
                yield ServiceFate(each.title, DEGRADED, [], "it keeps its quorum")
            else:
                yield ServiceFate(each.title, STOPS, [], "it loses its quorum; pods keep running")
            continue
        left = {host: state for host, state in states.items() if host not in cut and state.role}
        to = list(decide.plan(each, left, hosts, load).add) if repairs else []
        if not left:
            yield ServiceFate(each.title, INTERRUPTED if to else STOPS, to, "no replica is left")
        elif any(state.role == MASTER for state in left.values()):
            yield ServiceFate(each.title, MOVES if to else DEGRADED, to, "it loses its standby")
        else:
            detail = f"it fails over to {min(left)} within seconds"
            yield ServiceFate(each.title, MOVES if to else DEGRADED, to, detail)
