"""Safety checks and warnings for taking a node out of service. Pure functions."""

from __future__ import annotations

from collections.abc import Iterator

from bob.clients.api import majority
from bob.operations.kind import SafetyCheck
from bob.services.catalogue import Catalogue
from bob.services.places import instances_elsewhere, instances_on, may_hold
from bob.state.view import MAINTENANCE, ClusterView

QUORUM_LOSS = "quorum-loss"
LAST_INSTANCE = "last-instance"


def quorum_loss(view: ClusterView, node: str) -> Iterator[SafetyCheck]:
    """Object if the other healthy servers are not a majority, as the node may be powered off."""
    servers = view.servers
    if node not in servers:
        return
    others = [name for name in servers if name != node]
    bad = {name: reason for name in others if (reason := _unfit(view, name))}
    good = len(others) - len(bad)
    if good >= majority(len(servers)):
        return
    trouble = "; ".join(bad.values())
    yield SafetyCheck(
        QUORUM_LOSS,
        f"{node} is one of {len(servers)} servers, and without it only {good} are healthy"
        + (f" ({trouble})" if trouble else ""),
        cure="Wait until the other servers are healthy (bob status), or promote another node "
        "first.",
        may_pass=all(view.alive(name) and not _rests(view, name) for name in bad),
    )


def last_instance(view: ClusterView, node: str, catalogue: Catalogue) -> Iterator[SafetyCheck]:
    """Object for each service that runs only on this node and cannot move to another."""
    for name in instances_on(view, node):
        others = _others(view, node, name, catalogue)
        if not others and not instances_elsewhere(view, view.jobs[name], node):
            yield SafetyCheck(
                LAST_INSTANCE,
                f"{name} runs only on {node}, and no other node can take it over",
                cure="Add a node, or return one to service (bob maintain NODE --off).",
            )


def thinner(view: ClusterView, node: str, catalogue: Catalogue) -> Iterator[str]:
    """Yield a warning for each service that will run with fewer instances than desired."""
    for name, here in instances_on(view, node).items():
        desired = view.jobs[name].desired
        left = min(desired, len(_others(view, node, name, catalogue)))
        if name in catalogue.extended(view.catalogue).names() and 0 < left < desired:
            yield (
                f"{name} will run with {left} of {desired} instances: {left} other nodes can hold "
                f"one each, and {here} of them {'is' if here == 1 else 'are'} on {node}"
            )


def _others(view: ClusterView, node: str, job: str, catalogue: Catalogue) -> tuple[str, ...]:
    known = catalogue.extended(view.catalogue)
    driver = known.service(job).driver if job in known.names() else None
    return tuple(name for name in may_hold(view, driver) if name != node)


def _rests(view: ClusterView, server: str) -> bool:
    return view.specs[server].state == MAINTENANCE


def _unfit(view: ClusterView, server: str) -> str:
    """Return why a server cannot be counted toward the quorum, or "" if it can."""
    if _rests(view, server):
        return f"{server} is in maintenance"
    bad = [raft for raft, quorum in view.quorums.items() if not quorum.healthy(server)]
    return f"{server} is not healthy in {', '.join(bad)}" if bad else ""
